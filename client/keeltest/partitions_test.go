package keeltest_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func ownedKey(o *keel.Owner) (key int64) {
	for !o.Owns(key) {
		key++
	}
	return key
}

func wantOffset(t *testing.T, o *keel.Owner, partition string, want uint64) {
	t.Helper()
	if got := ok(o.Offset(partition))(t); got != want {
		t.Fatalf("%s is at %d, want %d", partition, got, want)
	}
}

func flushed(t *testing.T, o *keel.Owner, b *keel.Batch) {
	t.Helper()
	noError(t, errOf(b.Commit(t.Context())), o.Flush(t.Context()))
}

func TestAJobWithAPartitionPerDayKeepsRunning(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2})), t.Context()
	o, name := c.acquire(0, 8), func(day int) string { return fmt.Sprintf("%0100d.csv", day) }
	key, forgotten := ownedKey(o), 0
	for day := 0; day < 100; day++ {
		_, err := o.Batch().Record(name(day), 0, c.count.AddOp(key, 1)).Commit(ctx)
		if errors.Is(err, keel.ErrTooLarge) && forgotten == 0 {
			refused(t, err, keel.ErrTooLarge, "keelctl job forget")
			err, forgotten, day = o.Reload(ctx), 1, day-1
		}
		if noError(t, err); forgotten > 0 {
			noError(t, o.ForgetPartitions(ctx, ok(o.Partitions())(t)[0].Name, "unknown"))
		}
	}
	o = c.acquire(0, 8)
	wantOffset(t, o, name(0), 0)
	wantOffset(t, o, name(99), 1)
	if n, _, err := c.count.Get(ctx, key); n != 100 || err != nil || string(o.Position(0)[:4]) != "KSO\x01" {
		t.Errorf("counted %d at %.10q: %v", n, o.Position(0), err)
	}
}

func TestAResetPartitionIsReadAgain(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2})), t.Context()
	o := c.acquire(0, 1)
	c.read(o, "p", 2*countedKeys)
	c.read(o, "q", countedKeys)
	noError(t, o.ResetPartition(ctx, "p", countedKeys))
	c.read(o, "p", 2*countedKeys)
	c.wantEach(4)
	noError(t, o.ResetPartition(ctx, "p", 0))
	next := c.acquire(0, 1)
	refused(t, o.ForgetPartitions(ctx, "q"), keel.ErrFenced)
	c.read(next, "p", countedKeys)
	c.read(next, "q", countedKeys)
	c.wantEach(5)
}

func TestAnEditPassesNoBatchThatFailed(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 2})), t.Context()
	o := c.acquire(0, 1)
	c.read(o, "p", countedKeys)
	noError(t, o.Flush(ctx), o.Reload(ctx))
	o.Batch().Record("q", 0, c.count.MergeNamespacesOp(1, keel.VoidNamespace)).Start(ctx)
	refused(t, o.ResetPartition(ctx, "p", 0), keel.ErrPosition)
	wantOffset(t, o, "p", 0)
	noError(t, o.Reload(ctx))
	wantOffset(t, o, "q", 0)
}

func TestATakeoverContinuesADividedSource(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 3})), t.Context()
	declare := func(o *keel.Owner, name string, groups keel.KeyGroups) error {
		return o.DeclarePartitions(ctx, map[string]keel.KeyGroups{name: groups})
	}
	low, high := c.acquire(0, 2), c.acquire(1, 2)
	noError(t, declare(low, "a", low.KeyGroups()))
	for name, o := range map[string]*keel.Owner{"a": low, "b": high} {
		flushed(t, o, o.Batch().Record(name, 999_999, c.count.AddOp(ownedKey(o), 1)))
	}
	o := c.acquire(0, 1)
	wantOffset(t, o, "a", 1_000_000)
	wantOffset(t, o, "b", 0) // the other worker may not have come to it
	noError(t, declare(o, "b", high.KeyGroups()))
	wantOffset(t, o, "b", 1_000_000)
	flushed(t, o, o.Batch().Record("a", 1_000_000))
	wantOffset(t, c.acquire(1, 3), "a", 1_000_001)

	// A wrong declaration is found, and its correction loses nothing.
	o = c.acquire(0, 1)
	stray := c.count.AddOp(ownedKey(high), 1)
	refused(t, errOf(o.Has(ownedKey(high), "a", 0)), keel.ErrInvalid, "declared for [0, 64)")
	refused(t, errOf(o.Batch().Record("a", 1_000_001, stray).Commit(ctx)), keel.ErrInvalid, "declared for [0, 64)")
	noError(t, o.Reload(ctx), declare(o, "a", all))
	wantOffset(t, o, "a", 0)
	refused(t, declare(o, "a", low.KeyGroups()), keel.ErrInvalid, "lack the offsets 0 to 1000000")
	refused(t, declare(o, "a", keel.KeyGroups{Hi: 129}), keel.ErrInvalid, "key_groups")
	refused(t, declare(o, "\xff", all), keel.ErrInvalid, "UTF-8")
	b := o.Batch().Record("a", 5, stray).Record("a", 6, c.count.AddOp(ownedKey(low), 1))
	if r := ok(b.Commit(ctx))(t); r.Skipped != 1 {
		t.Errorf("skipped %d records", r.Skipped)
	}
}

func TestStateExpiresByTheSlowestWorker(t *testing.T) {
	c, ctx := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 3})), t.Context()
	day := func(n int64) time.Time { return second(n * 86400) }
	expiring := c.space.WithTTL(keel.TTL{Duration: 48 * time.Hour, EventTime: true})
	window := ok(keel.DeclareValue(ctx, expiring, "window", keel.Bool))(t)
	ends := ok(keel.DeclareEventTimers(ctx, c.space, "ends"))(t)
	fast, slow := c.acquire(0, 2), c.acquire(1, 2)
	key := ownedKey(slow)
	advance := func(want time.Time, alive bool) {
		t.Helper()
		got := ok(c.job.AdvanceWatermark(ctx))(t)
		if _, found, err := window.Get(ctx, key); !got.Equal(want) || found != alive || err != nil {
			t.Fatalf("the watermark is %v, want %v; the window is there: %v, %v", got, want, found, err)
		}
	}
	flushed(t, fast, fast.Batch().Watermark("a", day(7)))
	flushed(t, slow, slow.Batch().Record("b", 0, window.SetOp(key, true).At(day(1)), ends.SetOp(key, day(3))))
	advance(time.Time{}, true)
	flushed(t, slow, slow.Batch().Watermark("b", day(1)))
	advance(day(1), true)
	refused(t, c.space.AdvanceWatermark(ctx, day(7)), keel.ErrPrecondition, `"counter" has not reached`)
	noError(t, c.space.AdvanceWatermark(ctx, day(1)))

	o := c.acquire(0, 1)
	for _, step := range []struct {
		batch *keel.Batch
		want  int64
	}{
		{o.Batch(), 1}, {o.Batch().Watermark("a", day(7)).Record("b", 1).Idle("b"), 7},
		{o.Batch().Watermark("b", day(2)).Idle("b").Record("b", 2), 2}, {o.Batch().Watermark("b", day(6)), 6},
		{o.Batch().Watermark("b", day(5)), 6},
	} {
		if flushed(t, o, step.batch); !ok(o.Watermark())(t).Equal(day(step.want)) {
			t.Fatalf("want day %d with %v", step.want, ok(o.Partitions())(t))
		}
	}
	advance(day(3).Add(-time.Millisecond), true) // its timer has not fired
	ok(ends.Delete(ctx, key, day(3)))(t)
	other := ok(ok(keel.DeclareJob(ctx, c.space, "other"))(t).Acquire(ctx, all, ""))(t)
	flushed(t, other, other.Batch().Watermark("x", day(4)))
	advance(day(4), false)
	noError(t, other.ForgetPartitions(ctx, "x"), o.ForgetPartitions(ctx, "b"))
	advance(day(7), false)
	refused(t, errOf(c.client.Batch().Idle("a").Commit(ctx)), keel.ErrInvalid, "Owner.Batch")
	refused(t, errOf(o.Batch().Watermark("a", day(1<<30)).Commit(ctx)), keel.ErrInvalid, "9999")
	refused(t, errOf(o.Watermark()), keel.ErrPosition)
}

func TestPartitionOfOtherKeyGroupsTakesNoRecord(t *testing.T) {
	ctx, space := t.Context(), keeltest.New(t, keeltest.Options{}).Client().Keyspace("k", keel.String.Type())
	succeed := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	total, err := keel.DeclareReducing(ctx, space, "total", "sum", keel.Int64)
	job, jobErr := keel.DeclareJob(ctx, space, "job")
	succeed(err, jobErr)
	o, err := job.AcquireShare(ctx, 0, 2)
	succeed(err)
	record := func() error {
		_, err := o.Batch().Record("east", 3, total.AddOp("b", 1)).Commit(ctx) // key group 22
		return err
	}
	succeed(o.DeclarePartitions(ctx, map[string]keel.KeyGroups{"east": {Lo: 64, Hi: 128}}),
		o.DeclarePartitions(ctx, map[string]keel.KeyGroups{"west": {Hi: 64}}), o.Reload(ctx))
	if err := record(); !errors.Is(err, keel.ErrInvalid) {
		t.Errorf("a record outside the declared key groups: %v", err)
	}
	succeed(o.Reload(ctx), o.ForgetPartitions(ctx, "east"), record())
}
