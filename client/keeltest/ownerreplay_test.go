package keeltest_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

// span returns the offsets from first through last.
func span(first, last uint64) (offsets []uint64) {
	for offset := first; offset <= last; offset++ {
		offsets = append(offsets, offset)
	}
	return offsets
}

type int64Getter interface {
	Load(ctx context.Context, key any) (keel.Item[int64], error)
}

func wantValue(t *testing.T, state int64Getter, key, want int64) {
	t.Helper()
	if got := ok(state.Load(t.Context(), key))(t).Value; got != want {
		t.Errorf("key %d has %d, want %d", key, got, want)
	}
}

func TestAJobThatReadsWhatItChangesCountsEachRecordOnce(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2}))
	ctx := t.Context()
	seen := ok(keel.DeclareValue(ctx, c.space, "seen", keel.Int64))(t)
	for _, last := range []uint64{9, 14} {
		o := c.acquire(0, 1)
		// An atomic batch takes no idle key groups along, so the second run starts at 0 again.
		n, b := ok(seen.Load(ctx, 1))(t).Value, o.Batch().Atomic()
		for _, offset := range span(ok(o.Offset("p"))(t), last) {
			if b.Record("p", offset); !ok(o.Has(1, "p", offset))(t) {
				n++
				b.Record("p", offset, seen.SetOp(1, n))
			}
		}
		if ok(o.Has(2, "p", 0))(t) || ok(o.Has(1, "other", 0))(t) {
			t.Error("another key group or partition has a record")
		}
		ok(b.Commit(ctx))(t)
		if !ok(o.Has(2, "p", last))(t) || ok(o.Has(1, "p", last+1))(t) {
			t.Errorf("the owner is not just past offset %d", last)
		}
	}
	wantValue(t, seen, 1, 15)

	o := ok(c.job.Acquire(ctx, keel.KeyGroups{Hi: 1}, ""))(t)
	refused(t, errOf(o.Has(1, "p", 0)), keel.ErrInvalid, "Owner.Owns")
	refused(t, errOf(o.Has("no int64", "p", 0)), keel.ErrInvalid, "key")
}

func TestAnOwnerPassesNoRecordOfAFailedBatch(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx, o := t.Context(), c.acquire(0, 1)
	bad := c.count.MergeNamespacesOp(1, keel.VoidNamespace)
	refused(t, errOf(o.Batch().Record("p", 0, bad).Commit(ctx)), keel.ErrInvalid)
	if offset := ok(o.Offset("p"))(t); offset != 0 {
		t.Errorf("before Reload, the offset is %d", offset)
	}
	refused(t, errOf(o.Has(1, "p", 0)), keel.ErrPosition, "Reload")
	if noError(t, o.Reload(ctx)); ok(o.Offset("p"))(t) != 0 || ok(o.Has(1, "p", 0))(t) {
		t.Error("the owner has passed a record that is not stored")
	}
}

func TestTheResultCountsSkippedRecords(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2}))
	for _, run := range []struct{ last, skipped, total int }{{9, 0, 10}, {4, 5, 10}, {11, 10, 12}} {
		b := c.acquire(0, 1).Batch()
		for _, offset := range span(0, uint64(run.last)) {
			b.Record("p", offset, c.count.AddOp(1, 1), c.count.AddOp(2, 1))
		}
		if got := ok(b.Commit(t.Context()))(t).Skipped; got != run.skipped {
			t.Errorf("%+v: %d are skipped", run, got)
		}
		wantValue(t, c.count, 1, int64(run.total))
	}
}

func TestTheConditionsOfAReplayedBatchNeedNotHold(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	for range 2 {
		b := c.acquire(0, 1).Batch().Record("p", 0, c.count.AddOp(1, 1)).Require(c.count.IfAbsent(1))
		ok(b.Commit(t.Context()))(t)
	}
	wantValue(t, c.count, 1, 1)
}

func TestTwoPreparedAddsOfAKeyAreRefused(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx := t.Context()
	sum := ok(keel.DeclareReducingFunc(ctx, c.space, "own", keel.Int64, func(a, b int64) int64 { return a + b }))(t)
	commit := func(namespaces ...string) error {
		b := c.acquire(0, 1).Batch()
		for offset, namespace := range namespaces {
			write, unchanged, err := sum.In(namespace).PrepareAdd(ctx, 1, 1)
			noError(t, err)
			b.Record("p", uint64(offset), write).Require(unchanged)
		}
		return errOf(b.Commit(ctx))
	}
	refused(t, commit("a", "a"), keel.ErrInvalid, "one call")
	noError(t, commit("a", "b"))
}

func TestRecordsThatComeTwiceInABatchCountOnce(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx := t.Context()
	value := ok(keel.DeclareValue(ctx, c.space, "value", keel.Int64))(t)
	highest := ok(keel.DeclareReducing(ctx, c.space, "highest", "max", keel.Int64))(t)
	join := ok(keel.DeclareJoin(ctx, c.space, "pairs", keel.InnerJoin, keel.Bool, keel.Bool))(t)
	// An effect gives the mutations of the nth call.
	type effect func(key, n int64, offset uint64) []keel.Mutation
	one := func(m keel.Mutation) []keel.Mutation { return []keel.Mutation{m} }
	add := func(key, _ int64, _ uint64) []keel.Mutation { return one(c.count.AddOp(key, 1)) }
	increment := func(key, n int64, _ uint64) []keel.Mutation { return one(value.SetOp(key, n+1)) }
	overwrite := func(key, _ int64, at uint64) []keel.Mutation { return one(value.SetOp(key, int64(at))) }
	again, twice := slices.Concat(span(0, 9), span(5, 11)), slices.Concat(span(0, 9), span(0, 9))
	for key, tc := range []struct {
		name    string
		offsets []uint64
		effect  effect
		state   int64Getter
		want    int64 // 0 for a refusal
		skipped int
	}{
		{"adds", again, add, c.count, 0, 0},
		{"all adds", twice, add, c.count, 0, 0},
		{"one add", []uint64{0, 1, 2, 1, 3}, add, c.count, 0, 0},
		{"increments", again, increment, value, 0, 0},
		{"joins", again, func(key, _ int64, _ uint64) []keel.Mutation {
			return one(ok(join.Prepare(ctx, join.Left(key, true)))(t).Op())
		}, c.count, 0, 0},
		{"one add among records of other workers", again, func(key, n int64, at uint64) []keel.Mutation {
			return add(key, n, at)[:map[uint64]int{7: 1}[at]]
		}, c.count, 0, 0},

		{"overwrites", again, overwrite, value, 11, 5},
		{"overwrites that stop short", slices.Concat(span(0, 9), span(5, 7)), overwrite, value, 9, 3},
		{"a maximum", again, func(key, _ int64, at uint64) []keel.Mutation {
			return one(highest.AddOp(key, int64(at)))
		}, highest, 11, 5},

		{"consecutive calls", []uint64{0, 0, 1, 1, 1}, add, c.count, 5, 0},
		{"any order", []uint64{4, 0, 3, 1, 2}, add, c.count, 5, 0},
		{"two passes of increments", twice, increment, value, 20, 0},
		{"two passes that agree on one record", twice, func(key, n int64, at uint64) []keel.Mutation {
			return one(c.count.AddOp(key, 1+n/10*int64(at)))
		}, c.count, 65, 0},
		{"positions first", twice, func(key, n int64, at uint64) []keel.Mutation {
			return add(key, n, at)[:n/10]
		}, c.count, 10, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			b := c.acquire(0, 1).Batch()
			for n, offset := range tc.offsets {
				b.Record(fmt.Sprint(key), offset, tc.effect(int64(key), int64(n), offset)...).Record("other", uint64(n))
			}
			if r, err := b.Commit(ctx); tc.want == 0 {
				refused(t, err, keel.ErrInvalid, "goes back to", "twice")
			} else if err != nil || r.Skipped != tc.skipped {
				t.Errorf("%d are skipped, want %d: %v", r.Skipped, tc.skipped, err)
			}
			wantValue(t, tc.state, int64(key), tc.want)
		})
	}

	// What the key group has from before a restart is skipped, however often it comes.
	for _, offsets := range [][]uint64{span(0, 9), again} {
		b := c.acquire(0, 1).Batch()
		for _, offset := range offsets {
			b.Record("restarted", offset, c.count.AddOp(100, 1))
		}
		ok(b.Commit(ctx))(t)
	}
	wantValue(t, c.count, 100, 12)
}

func TestAWorkerThatLostSomeKeyGroupsWritesToTheRest(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx, old, next := t.Context(), c.acquire(0, 1), c.acquire(0, 2)
	keys := map[bool]int64{}
	for key := range int64(countedKeys) {
		keys[next.Owns(key)] = key
	}
	kept, lost := c.count.AddOp(keys[false], 1), c.count.AddOp(keys[true], 1)
	ok(old.Batch().Add(kept).Commit(ctx))(t)
	refused(t, errOf(old.Batch().Add(lost).Commit(ctx)), keel.ErrFenced)
	refused(t, errOf(old.Batch().Add(kept).Commit(ctx)), keel.ErrFenced)
	wantValue(t, c.count, keys[false], 1)
	wantValue(t, c.count, keys[true], 0)
}
