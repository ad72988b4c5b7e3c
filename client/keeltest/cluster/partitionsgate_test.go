package cluster

import (
	"errors"
	"strings"
	"testing"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	node "github.com/keelstate/keelstate/cluster"
)

func TestPositionsKeepTheirReleasedFormatBelowVersion5(t *testing.T) {
	t.Parallel()
	c, ctx := newConfigured(t, Options{Nodes: 1}, func(o *node.Options) { o.MaxClusterVersion = 4 }), t.Context()
	job, err := keel.DeclareJob(ctx, c.Client().Keyspace("k", keel.String.Type()), "job")
	if err != nil {
		t.Fatal(err)
	}
	o, err := job.AcquireShare(ctx, 0, 1)
	if err != nil {
		t.Fatal(err)
	}
	declared := o.DeclarePartitions(ctx, map[string]keel.KeyGroups{"p": {}})
	_, marked := o.Batch().Idle("p").Commit(ctx)
	refusals := append(writeAsAConsumer(t, c, job), declared, marked, job.ReplaceSpans(ctx, "p", keel.Span{}))
	for _, err := range refusals {
		if !errors.Is(err, keel.ErrPrecondition) || !strings.Contains(err.Error(), "upgrade finalize") {
			t.Errorf("got %v", err)
		}
	}
	err = errors.Join(o.Reload(ctx), o.ResetPartition(ctx, "p", 7), o.ForgetPartitions(ctx, "q"), o.Reload(ctx))
	if got := string(o.Position(0)); err != nil || got != "KSO\x01\x01p\x07" {
		t.Errorf("the position is %q: %v", got, err)
	}
}

// writeAsAConsumer returns the results of a timer with a partition, and of a condition on a read set.
func writeAsAConsumer(t *testing.T, c *Cluster, job *keel.Job) (results []error) {
	ctx, space, key := t.Context(), c.Client().Keyspace("k", keel.String.Type()), []byte("a")
	timers, timersErr := keel.DeclareEventTimers(ctx, space, "timers")
	list, listErr := keel.DeclareList(ctx, space, "list", keel.Int64)
	if err := errors.Join(timersErr, listErr); err != nil {
		t.Fatal(err)
	}
	set := func(partition uint32) []*pb.Mutation {
		return []*pb.Mutation{{State: timers.Declaration().ID, Op: pb.MutationOp_MUTATION_OP_TIMER_SET, Key: key,
			TimeMs: new(uint64(1)), Partition: partition}}
	}
	unchanged := []*pb.Precondition{{State: list.Declaration().ID, Key: key, Value: []byte{0: 1, 8: 0},
		Kind: pb.PreconditionKind_PRECONDITION_KIND_UNCHANGED}}
	_, store := intercept.Of(job)
	for _, r := range []*pb.WriteRequest{{Mutations: set(1)}, {Mutations: set(0), Preconditions: unchanged}} {
		results = append(results, store.Write(ctx, store.Shards()[0], r)(ctx))
	}
	return results
}
