package keeltest_test

import (
	"slices"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func TestAChangeThatDoesNotFitIsNamedAndCanBePassed(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{})), t.Context()
	loose := ok(keel.DeclareMap(ctx, c.space.WithFeed(keel.Feed{}), "m", keel.String, keel.JSON[any]()))(t).In("w")
	typed := ok(keel.OpenMap(ctx, c.space, "m", keel.String, keel.JSON[int]()))(t)
	ok(c.client.Batch().Add(loose.PutOp(7, "a", 1), loose.PutOp(7, "b\x1b", "x"), loose.PutOp(7, "c", 3)).Commit(ctx))(t)
	const named = `key "7", namespace "w", user key "b\x1b"`
	for _, start := range []keel.FeedStart{keel.FromOldest, keel.FromContent} {
		refused(t, feedError(typed.Watch(ctx, keel.WatchOptions{Start: start})),
			keel.ErrCorrupt, named, "KeepUndecodable")
		got, cursor, err := drain(typed.Watch(ctx, keel.WatchOptions{Start: start, KeepUndecodable: true}))
		if err != nil || len(got) != 3 || got[0].Undecodable != nil || got[1].UserKey != "b\x1b" || got[2].Value != 3 ||
			string(got[1].Undecodable.Value) != `"x"` {
			t.Fatalf("%+v: %v", got, err)
		}
		refused(t, got[1].Undecodable.Err, keel.ErrCorrupt, named)
		noError(t, feedError(typed.Watch(ctx, keel.WatchOptions{Cursor: cursor})))
	}
	var last error
	for _, err := range typed.Rows(ctx, keel.ScanOptions{}) {
		last = err
	}
	refused(t, last, keel.ErrCorrupt, named)
}

func TestAReaderThatResumesAfterEachPageGetsAllContentOnce(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{})), t.Context()
	list := ok(keel.DeclareList(ctx, c.space.WithFeed(keel.Feed{}), "list", keel.Int64))(t)
	for key := range int64(3) {
		ok(list.AddAll(ctx, key, make([]int64, 1500)...))(t)
	}
	o := keel.WatchOptions{Start: keel.FromContent}
	for got := []int{0, 0, 0}; !slices.Equal(got, []int{1500, 1500, 1500}); {
		for page, err := range list.Watch(ctx, o) {
			for _, change := range ok(page, err)(t).Changes {
				if change.Op != keel.ChangeAppend || page.Partial || got[change.Key.(int64)] == 1500 {
					t.Fatalf("%+v after %v", change, got)
				}
				got[change.Key.(int64)]++
			}
			if o.Cursor = page.Cursor(); len(page.Changes) > 0 {
				break
			} else if page.CaughtUp {
				t.Fatalf("the content ends after %v", got)
			}
		}
	}
}

func TestABurstOfTimersStarvesNoOtherShard(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2})), t.Context()
	timers := ok(keel.DeclareEventTimers(ctx, c.space, "t"))(t)
	busy, lone := c.acquire(0, 2), ownedKey(c.acquire(1, 2))
	b := c.client.Batch().Add(timers.SetOp(lone, second(9000)))
	for key := int64(0); b.Len() <= 2000; key++ {
		if busy.Owns(key) {
			b.Add(timers.SetOp(key, second(int64(b.Len()))))
		}
	}
	ok(b.Commit(ctx))(t)
	for _, limit := range []int{2, 100} {
		// Nothing is consumed, so each is the first page. A shard that is slow to answer misses one.
		for tries := 0; ; tries++ {
			due := ok(timers.Due(ctx, all, second(9000), limit))(t)
			if len(due) == limit && due[0].Time.Equal(second(1)) && due[limit-1].Key == lone {
				break
			} else if tries == 100 {
				t.Fatalf("the first page of %d is %s", limit, timersText(due, second(0)))
			}
		}
	}
}
