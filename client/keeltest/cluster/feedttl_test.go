package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
)

// timedValue declares a state with a TTL in event time.
func timedValue(t *testing.T, k *keel.Keyspace, ttl keel.TTL) *keel.Value[int64] {
	t.Helper()
	ttl.EventTime = true
	value, err := keel.DeclareValue(t.Context(), k.WithTTL(ttl), "value", keel.Int64)
	stopOn(t, err)
	return value
}

func setAt(t *testing.T, value *keel.Value[int64], key string, second int64) {
	t.Helper()
	_, err := value.Set(keel.WithEventTime(t.Context(), time.Unix(second, 0)), key, second)
	stopOn(t, err)
}

// The shards have different watermarks when the TTL gets longer, so the merged shard no longer
// hides all that one of them did.
func TestALateWriteStaysExpiredInTheFeedAfterAMerge(t *testing.T) {
	t.Parallel()
	r := &rescaling{Cluster: cluster.New(t, cluster.Options{Nodes: 1, Shards: 2}), t: t}
	ctx, k := t.Context(), r.Client()
	space := k.Keyspace("clicks", keel.String.Type())
	const start = 1_000_000
	value := timedValue(t, space, keel.TTL{Duration: time.Second})
	r.must(space.AdvanceWatermark(ctx, time.Unix(start, 0)))
	topology, err := k.Topology(ctx)
	r.must(err)
	shard := topology.GetShards()[0]
	r.must(k.Call(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := keelstatepb.NewStateClient(conn).Write(ctx, &keelstatepb.WriteRequest{
			Shard: shard.GetId(), Epoch: shard.GetEpoch(), Incarnation: topology.GetIncarnation(),
			Mutations: []*keelstatepb.Mutation{{State: value.Declaration().ID,
				Op: keelstatepb.MutationOp_MUTATION_OP_WATERMARK, EventTimeMs: new(uint64(start+100) * 1000)}}})
		return err
	}))
	value = timedValue(t, space.WithFeed(keel.Feed{}), keel.TTL{Duration: time.Hour})
	copied, raw := feedCopy{}, k.Raw(value.Declaration())
	r.must(copied.follow(ctx, raw, 0))
	for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
		setAt(t, value, key, start+50)
	}
	r.merge(1, 2)
	r.must(copied.follow(ctx, raw, 0))
	copied.compare(ctx, t, value, time.Unix(start+100, 0))
}

// A read has found the value while reads still refreshed it, and is held up before it logs that.
func TestNoRefreshArrivesAfterAFeedHasStarted(t *testing.T) {
	t.Parallel()
	held, release := make(chan struct{}), make(chan struct{})
	hold := sync.OnceFunc(func() { close(held) })
	c := cluster.Configured(t, cluster.Options{Nodes: 1}, func(o *node.Options) {
		o.WallClock = func() time.Time {
			if stack := debug.Stack(); bytes.Contains(stack, []byte("(*ttlRead).finish")) {
				hold()
				select {
				case <-release:
				case <-t.Context().Done():
				}
			}
			return time.Now()
		}
	})
	ctx, k := t.Context(), c.Client()
	declare := func(space *keel.Keyspace, refresh bool) *keel.Value[int64] {
		value, err := keel.DeclareValue(ctx, space.WithTTL(keel.TTL{Duration: time.Hour, RefreshOnRead: refresh}),
			"value", keel.Int64)
		stopOn(t, err)
		return value
	}
	value := declare(c.Client().Keyspace("clicks", keel.String.Type()), true)
	_, err := value.Set(ctx, "a", 1)
	stopOn(t, err)
	read := make(chan error, 1)
	go func() {
		_, _, err := value.Get(ctx, "a")
		read <- err
	}()
	select {
	case <-held:
	case err := <-read:
		t.Fatalf("the read was not held up: %v", err)
	}
	raw := k.Raw(declare(k.Keyspace("clicks", keel.String.Type()).WithFeed(keel.Feed{}), false).Declaration())
	var before, after feedCopy
	stopOn(t, before.follow(ctx, raw, 0))
	close(release)
	stopOn(t, errors.Join(<-read, before.follow(ctx, raw, 0), after.follow(ctx, raw, 0)))
	name := cellName("a", keel.VoidNamespace)
	if copied, stored := before.cells[name][0].Expires, after.cells[name][0].Expires; !copied.Equal(stored) {
		t.Errorf("the value expires at %v in the copy, and at %v in the state", copied, stored)
	}
}
