package main

import (
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	"github.com/keelstate/keelstate/internal/base"
)

// silentEndpoint is a port that accepts connections and never answers.
func silentEndpoint(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().String()
}

// busyCheckpoints refuses savepoints, and holds a checkpoint beyond the default timeout.
type busyCheckpoints struct {
	keelstatepb.UnimplementedCheckpointsServer
}

func (busyCheckpoints) CreateCheckpoint(r *keelstatepb.CreateCheckpointRequest, s grpc.ServerStreamingServer[keelstatepb.Checkpoint]) error {
	if r.GetSavepoint() {
		return apierr.ToStatus(base.ErrNotReady).Err()
	}
	<-time.After(defaultTimeout + time.Second)
	return s.Send(&keelstatepb.Checkpoint{Number: 1, Ended: true, Phase: phaseCompleted})
}

func TestLongCommandsGiveUpOnlyIfTheyCannotStart(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*defaultTimeout)
	defer cancel()
	var wg sync.WaitGroup
	expect := func(on, line string, want int, says string) {
		wg.Go(func() {
			var stderr strings.Builder
			code := run(ctx, append(strings.Fields(line), "--endpoints", on), environment{stdout: io.Discard, stderr: &stderr})
			if code != want || !strings.Contains(stderr.String(), says) {
				t.Errorf("%s: exit %d, %s", line, code, &stderr)
			}
		})
	}
	silent := silentEndpoint(t)
	for _, line := range []string{"checkpoint create", "checkpoint create --wait 1h", "checkpoint create --start-only", "savepoint create", "checkpoint verify 1",
		"checkpoint rollback 1 --yes", "operation watch 1", "cluster init --nodes n1=n1:1", "cluster init --nodes n1=n1:1 --restore c/1 --dry-run"} {
		expect(silent, line, exitUnavailable, silent)
	}
	busy := serveAdmin(t, &mute{}, func(s *grpc.Server) { keelstatepb.RegisterCheckpointsServer(s, busyCheckpoints{}) })
	expect(busy, "savepoint create", exitUnavailable, "not ready")
	expect(busy, "checkpoint create", exitDone, "completed")
	wg.Wait()
}

func TestOnlyARepeatedInitIsResumed(t *testing.T) {
	t.Parallel()
	on := cluster.New(t, cluster.Options{Unfounded: true}).Endpoints()[1]
	for _, want := range []string{"RESUMED  false\n", "RESUMED  true\n"} {
		code, stdout, stderr := keelctl(on, "cluster", "init", "--nodes", "n1=n1:7000,n2=n2:7000,n3=n3:7000", "--shards", "1", "--columns", "resumed")
		if code != exitDone || stdout != want {
			t.Errorf("exit %d, %q, want %q: %s", code, stdout, want, stderr)
		}
	}
}
