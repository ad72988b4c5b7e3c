package keeltest_test

import (
	"errors"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func TestTheFirstCursorFromOldestHasAPlaceInEveryShard(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{Shards: 2})
	c, ctx := newCounting(t, s), t.Context()
	value := ok(keel.DeclareValue(ctx, c.space.WithFeed(keel.Feed{MaxAge: time.Hour}), "value", keel.Int64))(t)
	write := func() {
		b := c.client.Batch()
		for key := range int64(countedKeys) {
			b.Add(value.SetOp(key, 1))
		}
		ok(b.Commit(ctx))(t)
	}
	write()
	var first keel.FeedPage[keel.NoUserKey, int64]
	for page, err := range value.Watch(ctx, oldest) {
		first = ok(page, err)(t)
		break
	}
	rest, _, err := drain(value.Watch(ctx, keel.WatchOptions{Cursor: first.Cursor()}))
	if err != nil || len(first.Changes)+len(rest) != countedKeys {
		t.Fatalf("%d and %d changes: %v", len(first.Changes), len(rest), err)
	}

	write()
	s.Advance(2 * time.Hour)
	for worker := range 2 {
		o := keel.WatchOptions{Cursor: first.Cursor(), KeyGroups: ok(c.client.Share(ctx, worker, 2))(t)}
		for deadline, tick := time.Now().Add(time.Minute), time.Tick(10*time.Millisecond); ; <-tick {
			changes, _, err := drain(value.Watch(ctx, o))
			if errors.Is(err, keel.ErrCursorExpired) {
				break
			}
			if err != nil || len(changes) == 0 || time.Now().After(deadline) {
				t.Fatalf("shard %d has %d changes: %v", worker+1, len(changes), err)
			}
		}
	}
}

func TestALateWriteThatAShorterTTLHadExpiredIsExpiredInTheFeed(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{})), t.Context()
	declare := func(k *keel.Keyspace, life time.Duration) *keel.List[string] {
		return ok(keel.DeclareList(ctx, k.WithTTL(keel.TTL{Duration: life, EventTime: true}), "list", keel.String))(t)
	}
	declare(c.space, 10*time.Second)
	noError(t, c.space.AdvanceWatermark(ctx, second(100)))
	list := declare(c.space.WithFeed(keel.Feed{}), time.Hour)
	ok(c.client.Batch().Add(list.AddOp(1, "late").At(second(90)), list.AddOp(1, "kept").At(second(91))).Commit(ctx))(t)
	changes, _, err := drain(list.Watch(ctx, oldest))
	stored := ok(list.Get(ctx, 1))(t)
	if err != nil || len(stored) != 1 || len(changes) != 2 ||
		changes[0].Expires.After(second(100)) || !changes[1].Expires.Equal(second(3691)) {
		t.Errorf("the list is %q, and its changes are %+v: %v", stored, changes, err)
	}
}

func TestEachStateHasItsOwnWatermark(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{Shards: 2})
	c, ctx, ttl := newCounting(t, s), t.Context(), keel.TTL{Duration: time.Hour, EventTime: true}
	plain := ok(keel.DeclareValue(ctx, c.space.WithTTL(ttl), "plain", keel.Bool))(t)
	ttl.Idle = time.Second
	idle := ok(keel.DeclareValue(ctx, c.space.WithTTL(ttl), "idle", keel.Bool))(t)
	noError(t, c.space.AdvanceWatermark(ctx, second(100)))
	s.Advance(11 * time.Second)
	a, b := ok(plain.Watermark(ctx))(t), ok(idle.Watermark(ctx))(t)
	if !a.Equal(second(100)) || !b.Equal(second(110)) {
		t.Errorf("the watermarks are %v and %v", a, b)
	}
	refused(t, errOf(c.count.Watermark(ctx)), keel.ErrInvalid, "event time")
}
