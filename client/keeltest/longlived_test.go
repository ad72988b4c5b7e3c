package keeltest_test

import (
	"context"
	"errors"
	"iter"
	"strings"
	"sync"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

func TestWatermarkDoesNotOvertakeAJoiner(t *testing.T) {
	k := joinKeyspace(keeltest.New(t, keeltest.Options{Shards: 2})).WithTTL(keel.TTL{Duration: time.Hour, EventTime: true})
	j, ctx, at := newJoined(t, k, keel.InnerJoin, 0), t.Context(), time.Unix(1_000_000, 0)
	j.expect("", j.Left(1, "a").At(at))
	noError(t, j.joiner.Add(ctx, j.Right(1, "x").At(at.Add(time.Minute))), k.AdvanceWatermark(ctx, at.Add(2*time.Hour)))
	noError(t, j.joiner.Add(ctx, j.Left(1, "b")), j.joiner.Add(ctx, j.Right(1, "y")), k.AdvanceWatermark(ctx, at.Add(4*time.Hour)))
	j.expect("+a/x +b/y", j.Left(1, "c"))
}

func TestWatermarksMayComeFromEmitAndFromOtherGoroutines(t *testing.T) {
	const records = 200
	k := joinKeyspace(keeltest.New(t, keeltest.Options{Shards: 2})).WithTTL(keel.TTL{Duration: time.Hour, EventTime: true})
	j, ctx := newJoined(t, k, keel.InnerJoin, 0), t.Context()
	advance := func() error { return k.AdvanceWatermark(ctx, time.Unix(1, 0)) }
	j.joiner = j.Joiner(keel.JoinOptions{MaxRecords: 7}, func(row keel.JoinRow[string, string]) error {
		return errors.Join(j.emit(row), advance())
	})
	running, stop := context.WithCancel(ctx)
	var other sync.WaitGroup
	defer other.Wait()
	defer stop()
	other.Go(func() {
		for running.Err() == nil {
			if err := advance(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for i := range records / 2 {
		noError(t, j.joiner.Add(ctx, j.Left(i, "a")), j.joiner.Add(ctx, j.Right(i, "x")))
	}
	if noError(t, j.joiner.Flush(ctx)); j.calls != records/2 || len(j.rows) != records/2 {
		t.Errorf("%d rows of %d keys", j.calls, len(j.rows))
	}
}

func TestOperatorListHandleStaysRefusedWhenItsParallelismReturns(t *testing.T) {
	c, ctx := keeltest.New(t, keeltest.Options{}).Client(), t.Context()
	declare := func(parallelism int) *keel.OperatorList[int64] {
		l, err := keel.DeclareOperatorList(ctx, c, "offsets", keel.Split, parallelism, keel.Int64)
		noError(t, err)
		return l
	}
	refused := func(l *keel.OperatorList[int64]) {
		t.Helper()
		for i, err := range []error{errOf(l.Update(ctx, 0, 9)), errOf(l.Add(ctx, 0, 9)), errOf(l.Clear(ctx, 0)), errOf(l.Get(ctx, 0)), errOf(l.Drop(ctx))} {
			if !errors.Is(err, keel.ErrConflict) {
				t.Errorf("call %d: %v", i, err)
			}
		}
	}
	first := declare(2)
	opened, err := keel.OpenOperatorList(ctx, c, "offsets", keel.Int64)
	noError(t, err, errOf(declare(2).Add(ctx, 0, 1)), errOf(first.Add(ctx, 1, 2, 3)))
	declare(3)
	third := declare(2)
	refused(first)
	refused(opened)
	if got, err := third.All(ctx); err != nil || len(got) != 3 {
		t.Errorf("the list holds %v, %v", got, err)
	}
	noError(t, errOf(third.Drop(ctx)))
	declare(2)
	refused(third)
}

func TestBroadcastReadersRecoverFromAMistypedValue(t *testing.T) {
	c, ctx := keeltest.New(t, keeltest.Options{}).Client(), t.Context()
	loose, typed := keel.NewBroadcast(c, "rules", keel.String, keel.JSON[any]()), keel.NewBroadcast(c, "rules", keel.String, keel.JSON[int]())
	before, err := typed.Put(ctx, "good", 1)
	noError(t, err)
	early, err := typed.Mirror(ctx)
	noError(t, err)
	next, stop := iter.Pull2(typed.Watch(ctx, before))
	defer stop()
	named := func(what string, err error) {
		t.Helper()
		if !errors.Is(err, keel.ErrCorrupt) || !strings.Contains(err.Error(), `entry "limit" of broadcast state "rules"`) {
			t.Errorf("%s: %v", what, err)
		}
	}

	mistyped, err := loose.Put(ctx, "limit", "five")
	noError(t, err, early.WaitForRevision(ctx, mistyped))
	late, err := typed.Mirror(ctx)
	noError(t, err)
	for _, m := range []*keel.Mirror[string, int]{early, late} {
		named("Get", errOf(m.Get("limit")))
		entries, _, err := m.Entries()
		named("Entries", err)
		if item, err := m.Get("good"); err != nil || item.Value != 1 || len(entries) != 1 {
			t.Errorf("the other entry: %+v, %v, %v", item, err, entries)
		}
	}
	u, err, _ := next()
	if named("Watch", err); len(u.Removed) != 1 {
		t.Errorf("the update is %+v", u)
	}

	corrected, err := typed.Put(ctx, "limit", 5)
	noError(t, err, early.WaitForRevision(ctx, corrected))
	item, getErr := early.Get("limit")
	u, err, _ = next()
	if noError(t, getErr, err); item.Value != 5 || len(u.Entries) != 1 || u.Entries[0].Value != 5 {
		t.Errorf("after the correction: %+v, %+v", item, u)
	}
}

func TestMirrorRecoversFromAMapOfOtherTypes(t *testing.T) {
	c := keeltest.New(t, keeltest.Options{}).Client()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	rules, wrong := keel.NewBroadcast(c, "rules", keel.String, keel.Int64), keel.NewBroadcast(c, "rules", keel.String, keel.String)
	m, err := rules.Mirror(ctx)
	noError(t, err)
	mistyped, err := wrong.Put(ctx, "limit", "5")
	noError(t, err)
	if err := m.WaitForRevision(ctx, mistyped); !errors.Is(err, keel.ErrConflict) {
		t.Fatal(err)
	}
	noError(t, errOf(wrong.Drop(ctx)))
	corrected, err := rules.Put(ctx, "limit", 5)
	noError(t, err, m.WaitForRevision(ctx, corrected))
	if item, err := m.Get("limit"); err != nil || item.Value != 5 {
		t.Errorf("%+v, %v", item, err)
	}
}
