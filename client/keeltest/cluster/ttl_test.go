package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

func declareExpiring(ctx context.Context, t *testing.T, k *keel.Client, name string, ttl keel.TTL) *keel.List[string] {
	t.Helper()
	return must[*keel.List[string]](t)(keel.DeclareList(ctx, k.Keyspace("clicks", keel.String.Type()).WithTTL(ttl), name, keel.String))
}

func advanceTo(ctx context.Context, t *testing.T, k *keel.Client, seconds int64) {
	t.Helper()
	if err := k.Keyspace("clicks", keel.String.Type()).AdvanceWatermark(ctx, time.Unix(seconds, 0)); err != nil {
		t.Fatal(err)
	}
}

func listIs(ctx context.Context, l *keel.List[string], key, want string) error {
	if got, err := l.Get(ctx, key); err != nil || fmt.Sprint(got) != want {
		return errors.Join(fmt.Errorf("key %s has %v, want %s", key, got, want), err)
	}
	return nil
}

// The write is the first of a new shard, whose clock starts at 0.
func TestProcessingTimeExpiresThroughAFailoverAndNeverEarly(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{}), testContext(t, 3*time.Minute)
	k := c.Client()
	const life = 2 * time.Second
	short, long := declareExpiring(ctx, t, k, "short", keel.TTL{Duration: life}), declareExpiring(ctx, t, k, "long", keel.TTL{Duration: time.Hour})
	sent := time.Now()
	must[keel.Result](t)(k.Batch().Add(short.AddOp("k", "a"), long.AddOp("k", "a")).Commit(ctx))
	c.Stop(c.Nodes().Leader(1))
	c.Nodes().Eventually("the element expires", func() error { return listIs(ctx, short, "k", "[]") })
	if lived := time.Since(sent); lived < life-2*time.Millisecond { // two clocks round to milliseconds
		t.Errorf("it expired after %v", lived)
	}
	if err := listIs(ctx, long, "k", "[a]"); err != nil {
		t.Error(err)
	}
}

func TestReadsRefreshWhatTheyReturn(t *testing.T) {
	t.Parallel()
	k, ctx := New(t, Options{Nodes: 1, Shards: 2}).Client(), testContext(t, 3*time.Minute)
	l := declareExpiring(ctx, t, k, "l", keel.TTL{Duration: 10 * time.Second, EventTime: true, RefreshOnRead: true})
	for _, key := range []string{"read", "streamed", "probed"} {
		must[keel.Token](t)(l.AddAll(keel.WithEventTime(ctx, time.Unix(0, 0)), key, "a", "b"))
	}
	advanceTo(ctx, t, k, 9)
	must[[]string](t)(l.Get(ctx, "read"))
	must[bool](t)(l.IsEmpty(ctx, "probed"))
	for element, err := range l.All(ctx, "streamed") {
		must[string](t)(element, err)
	}
	advanceTo(ctx, t, k, 18)
	if err := errors.Join(listIs(ctx, l, "read", "[a b]"), listIs(ctx, l, "streamed", "[a b]"), listIs(ctx, l, "probed", "[]")); err != nil {
		t.Error(err)
	}
}

// A state that returns expired values shows when they are cleaned up.
func TestEachCleanupWorksAlone(t *testing.T) {
	t.Parallel()
	c, ctx := New(t, Options{Nodes: 1, Engine: "rocks"}), testContext(t, 3*time.Minute)
	k := c.Client()
	settings := map[string]keel.TTL{
		"read":        {NoCompactionCleanup: true},
		"incremental": {NoReadCleanup: true, NoCompactionCleanup: true, IncrementalCleanup: 1},
		"compaction":  {NoReadCleanup: true, CompactionPeriod: time.Second},
		"snapshot":    {NoReadCleanup: true, NoCompactionCleanup: true},
		"none":        {NoReadCleanup: true, NoCompactionCleanup: true, NoSnapshotCleanup: true},
	}
	open := func(k *keel.Client, name string) *keel.List[string] {
		ttl := settings[name]
		ttl.Duration, ttl.EventTime, ttl.ReturnExpired = 10*time.Second, true, true
		return declareExpiring(ctx, t, k, name, ttl)
	}
	for name := range settings {
		l := open(k, name)
		must[keel.Result](t)(k.Batch().Add(l.AddOp("k", "young").At(time.Unix(5, 0)), l.AddOp("k", "old").At(time.Unix(0, 0))).Commit(ctx))
	}
	advanceTo(ctx, t, k, 10)
	for _, name := range []string{"read", "incremental", "compaction"} {
		l := open(k, name)
		c.Nodes().Eventually(name+" cleanup", func() error { return listIs(ctx, l, "k", "[young]") })
	}
	restored := New(t, Options{Nodes: 1, Engine: "rocks", Beside: c, Restore: taken(ctx, t, k, true).GetUri()}).Client()
	if err := errors.Join(listIs(ctx, open(k, "snapshot"), "k", "[young old]"),
		listIs(ctx, open(restored, "snapshot"), "k", "[young]"), listIs(ctx, open(restored, "none"), "k", "[young old]")); err != nil {
		t.Error(err)
	}
}

func TestTTLSurvivesRollbackAndRestore(t *testing.T) {
	t.Parallel()
	for engine, savepoint := range map[string]bool{"mem": true, "rocks": false} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c, ctx := New(t, Options{Nodes: 1, Shards: 3, Engine: engine}), testContext(t, 3*time.Minute)
			k, keys := c.Client(), []string{"a", "b", "c", "d", "e", "f", "g", "h"}
			l := declareExpiring(ctx, t, k, "l", keel.TTL{Duration: 10 * time.Second, EventTime: true})
			for _, key := range keys {
				must[keel.Result](t)(k.Batch().Add(l.AddOp(key, "old").At(time.Unix(0, 0)), l.AddOp(key, "young").At(time.Unix(5, 0))).Commit(ctx))
			}
			advanceTo(ctx, t, k, 10)
			declareExpiring(ctx, t, k, "l", keel.TTL{Duration: 20 * time.Second, EventTime: true})
			saved := taken(ctx, t, k, savepoint)
			asSaved := func(k *keel.Client) {
				t.Helper()
				l := must[*keel.List[string]](t)(keel.DeclareList(ctx, k.Keyspace("clicks", keel.String.Type()), "l", keel.String))
				for i, want := range []string{"[young]", "[young]", "[]"} {
					advanceTo(ctx, t, k, []int64{0, 24, 25}[i])
					for _, key := range keys {
						if err := listIs(ctx, l, key, want); err != nil {
							t.Fatalf("step %d: %v", i, err)
						}
					}
				}
			}
			asSaved(k)
			if _, _, err := c.Nodes().Node(0).CompactShard(ctx, 1); err != nil {
				t.Fatal(err)
			}
			rollBack(t, ctx, k, saved.GetNumber())
			c.Restart(0)
			asSaved(c.Client())
			asSaved(New(t, Options{Nodes: 1, Shards: 2, Engine: engine, Beside: c, Restore: saved.GetUri()}).Client())
		})
	}
}
