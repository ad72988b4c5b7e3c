package cluster

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	node "github.com/keelstate/keelstate/cluster"
)

func TestACheckpointDatedInTheFutureHidesNoProgress(t *testing.T) {
	t.Parallel()
	var ahead, nodes atomic.Int64
	c := newConfigured(t, Options{Nodes: 3}, func(o *node.Options) {
		factor := nodes.Add(1) // clocks that agreed would move those of the shards
		o.WallClock = func() time.Time { return time.Now().Add(time.Duration(factor * ahead.Load())) }
	})
	ctx, k := t.Context(), c.Client()
	jobs, err := keel.DeclareBranched(ctx, k.Keyspace("flink", keel.String.Type()), "jobs")
	if err != nil {
		t.Fatal(err)
	}
	id, s := strings.Repeat("a", 32), jobs.In("lineage-00")
	job := "job orders " + id
	if _, err := k.Batch().Add(s.OpenOp("k", "b", "", job+", operator Count 01, subtask 1/1")).Commit(ctx); err != nil {
		t.Fatal(err)
	}

	ahead.Store(int64(24 * time.Hour))
	number := checkpoint(t, ctx, k)
	ahead.Store(0)
	if _, err := k.Batch().Add(s.MarkOp("k", "b", "m", job+", operator Count 01, subtask 1/1, checkpoint 1", 0),
		s.CopyOp("k", "m", "p", job+", resume point of checkpoint 1"), s.CloseOp("k", "b")).Commit(ctx); err != nil {
		t.Fatal(err)
	}

	var list *keelstatepb.ListJobsResponse
	err = k.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		list, err = keelstatepb.NewJobControlClient(conn).ListJobs(ctx, &keelstatepb.ListJobsRequest{})
		return err
	})
	if err != nil || len(list.GetJobs()) != 1 || list.GetJobs()[0].GetBackup() != 0 {
		t.Errorf("the checkpoint has no point of the job: %v, %v", list, err)
	}
	err = k.RollBack(ctx, number, keel.SparingOtherJobs("billing"))
	if !errors.Is(err, keel.ErrPrecondition) || !strings.Contains(err.Error(), id) ||
		!strings.Contains(err.Error(), "dated in the future") {
		t.Errorf("a rollback that loses the job's checkpoint: %v", err)
	}
	if err := k.RollBack(ctx, number, keel.SparingOtherJobs("billing", "flink")); err != nil {
		t.Error(err)
	}
}

// A new leader's clock begins at the last logged time, and an idle shard has logged none for long.
func TestTheFirstMarkOfANewLeaderIsNotOld(t *testing.T) {
	t.Parallel()
	var ahead atomic.Int64
	now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	c := newConfigured(t, Options{Nodes: 1}, func(o *node.Options) { o.WallClock = now })
	ctx, k := t.Context(), c.Client()
	s, err := keel.DeclareBranched(ctx, k.Keyspace("app", keel.String.Type()), "versions")
	if err == nil {
		_, err = k.Batch().Add(s.OpenOp("k", "b", "", "")).Commit(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.Stop(0)
	ahead.Store(int64(48 * time.Hour))
	c.Start(0)
	if _, err := k.Batch().Add(s.MarkOp("k", "b", "m", "", 0)).Commit(ctx); err != nil {
		t.Fatal(err)
	}
	var created time.Time
	for h, err := range s.Holders(ctx) {
		if err != nil {
			t.Fatal(err)
		}
		if h.IsMark {
			created = h.Created
		}
	}
	if age := now().Sub(created); age > time.Hour {
		t.Errorf("a new mark is %v old", age)
	}
}
