package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/keelstate/keelstate/api/apierr"
	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/base"
)

// answerCounter counts the reads that a stream has answered without an error.
type answerCounter struct {
	grpc.ClientStream
	answers *atomic.Int64
}

func (s answerCounter) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if batch, ok := m.(*keelstatepb.ReadResults); ok && err == nil {
		for _, r := range batch.GetResults() {
			if r.GetError() == nil {
				s.answers.Add(1)
			}
		}
	}
	return err
}

func TestEachReadLevelIsAnsweredByFollowers(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{}), testContext(t, 3*time.Minute)
	var answers [3]atomic.Int64
	k := c.Client(keel.WithDialOptions(grpc.WithChainStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, d, conn, method, opts...)
			for i, address := range c.Endpoints() {
				if err == nil && strings.HasSuffix(conn.Target(), address) {
					return answerCounter{s, &answers[i]}, nil
				}
			}
			return s, err
		})))
	v := must[*keel.Value[int64]](t)(keel.DeclareValue(ctx, k.Keyspace("k", keel.String.Type()), "v", keel.Int64))
	token := must[keel.Token](t)(v.Set(ctx, "k", 7))
	for name, level := range map[string]context.Context{
		"follower": keel.ReadFromAnyReplica(ctx), "stale": keel.ReadAtMostStale(ctx, time.Hour), "token": keel.ReadAtLeast(ctx, token),
	} {
		c.Nodes().Eventually("a follower answers at the level "+name, func() error {
			leader := c.Nodes().Leader(1)
			follower := &answers[(leader+1)%len(answers)]
			before := follower.Load()
			if got, _, err := v.Get(level, "k"); err != nil || got != 7 {
				t.Fatalf("%s: %d, %v", name, got, err)
			}
			if follower.Load() == before || c.Nodes().Leader(1) != leader {
				return errors.New("another node has answered")
			}
			return nil
		})
	}
}

func TestStalenessBoundHoldsThroughGRPC(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{}), testContext(t, 3*time.Minute)
	k := c.Client()
	v := must[*keel.Value[string]](t)(keel.DeclareValue(ctx, k.Keyspace("k", keel.String.Type()), "v", keel.String))
	must[keel.Token](t)(v.Set(ctx, "k", "old"))
	conn := must[*grpc.ClientConn](t)(grpc.NewClient(c.Endpoints()[2], grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer func() { _ = conn.Close() }()
	reads := func(bound time.Duration, want string) error {
		got, err := keelstatepb.NewStateClient(conn).Read(ctx, &keelstatepb.ReadRequest{Shard: 1, Epoch: 1,
			Replica: &keelstatepb.ReplicaRead{Bound: &keelstatepb.ReplicaRead_MaxStalenessMs{MaxStalenessMs: uint32(bound.Milliseconds())}},
			Queries: []*keelstatepb.Query{{State: v.Declaration().ID, Kind: keelstatepb.QueryKind_QUERY_KIND_GET, Key: []byte("k")}}})
		if err != nil {
			return apierr.FromError(err)
		}
		if value := string(got.GetAnswers()[0].GetValue()); value != want {
			return fmt.Errorf("read %q, want %q", value, want)
		}
		return nil
	}
	c.Nodes().Eventually("n3 answers", func() error { return reads(time.Hour, "old") })
	c.Nodes().Net.Isolate("n3", "n1", "n2")
	must[keel.Token](t)(v.Set(ctx, "k", "new"))
	acknowledged := time.Now()
	if err := reads(time.Hour, "old"); err != nil {
		t.Errorf("within the bound: %v", err)
	}
	c.Nodes().Eventually("the write is old enough", func() error {
		if time.Since(acknowledged) < 50*time.Millisecond {
			return errors.New("not yet")
		}
		return nil
	})
	// The write is older than this bound, however slow the machine is.
	if err := reads(time.Since(acknowledged), "new"); !errors.Is(err, base.ErrNotLeader) {
		t.Errorf("beyond the bound: %v", err)
	}
}
