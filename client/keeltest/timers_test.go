package keeltest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest"
)

var all keel.KeyGroups

func second(n int64) time.Time { return time.Unix(n, 0) }

func timersText(timers []keel.Timer, since time.Time) string {
	var words []string
	for _, t := range timers {
		name, set := t.Namespace.Bytes()
		if words = append(words, fmt.Sprint(t.Key, "@", t.Time.Sub(since))); set {
			words[len(words)-1] += fmt.Sprintf("/%s", name)
		}
	}
	return strings.Join(words, " ")
}

func TestEventTimersFollowTheWorkersWatermark(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{Shards: 3}))
	ctx := t.Context()
	timers := ok(keel.DeclareEventTimers(ctx, c.space, "ends"))(t)
	due := func(watermark time.Time, want string) []keel.Timer {
		t.Helper()
		got := ok(timers.Due(ctx, all, watermark, 10))(t)
		if text := timersText(got, second(0)); text != want {
			t.Fatalf("due are %q, want %q", text, want)
		}
		return got
	}
	// Due must wait for this batch.
	c.client.Batch().Add(timers.SetOp(1, second(30)), timers.SetOp(1, second(30)), timers.In("").SetOp(1, second(31)), timers.In("w").SetOp(2, second(10)),
		timers.SetOp(3, second(20).Add(time.Microsecond)), timers.SetOp(4, second(5)), timers.DeleteOp(4, second(5)), timers.DeleteOp(5, second(5))).Start(ctx)
	due(second(20), "2@10s/w")
	due(time.Time{}, "")
	page := due(second(30), "2@10s/w 3@20.001s 1@30s")

	consume := func(timer keel.Timer) error {
		return errOf(c.client.Batch().Add(c.count.AddOp(timer.Key, 1), timers.ConsumeOp(timer)).Commit(ctx))
	}
	ok(timers.Set(ctx, 1, second(30)))(t)
	noError(t, consume(page[0]), consume(page[1]))
	refused(t, consume(page[0]), keel.ErrPrecondition, "consumed or deleted")
	refused(t, consume(page[2]), keel.ErrPrecondition, "set again")
	for key, want := range []int64{0, 0, 1, 1} {
		if got, _, err := c.count.Get(ctx, key); got != want || err != nil {
			t.Errorf("key %d has %d, %v", key, got, err)
		}
	}
	ok(timers.Set(ctx, 3, second(0)))(t) // behind all that was read
	due(time.Date(20000, 1, 1, 0, 0, 0, 0, time.UTC), "3@0s 1@30s 1@31s/")

	var scanned []keel.Timer
	for timer, err := range timers.Scan(ctx, keel.ScanOptions{Namespace: new(keel.NamespaceOf(nil))}) {
		scanned = append(scanned, ok(timer, err)(t))
	}
	if text := timersText(scanned, second(0)); text != "1@31s/" {
		t.Errorf("a scan of one namespace has %q", text)
	}
}

func TestProcessingTimersWaitForTheShardsClock(t *testing.T) {
	s := keeltest.New(t, keeltest.Options{Shards: 2})
	c, ctx, start := newCounting(t, s), t.Context(), s.Now()
	timers := ok(keel.DeclareProcessingTimers(ctx, c.space, "reminders"))(t)
	waiting := func() chan string {
		got := make(chan string, 1)
		go func() {
			due, err := timers.Due(keel.ReadAtMostStale(ctx, time.Hour), all, 10)
			got <- fmt.Sprint(timersText(due, start), err)
		}()
		return got
	}
	ok(timers.Set(ctx, 1, start.Add(time.Hour)))(t)
	got := waiting()
	s.Advance(time.Hour - time.Millisecond)
	if due := ok(timers.DueNow(ctx, all, 10))(t); len(due) > 0 || len(got) > 0 {
		t.Fatalf("a timer is early: %v", due)
	}
	refused(t, errOf(c.client.Batch().Add(timers.ConsumeOp(keel.Timer{Key: 1, Time: start.Add(time.Hour)})).Commit(ctx)), keel.ErrPrecondition, "not due")
	s.Advance(time.Millisecond)
	if text := <-got; text != "1@1h0m0s<nil>" {
		t.Fatal(text)
	}
	ok(c.client.Batch().Add(timers.ConsumeOp(keel.Timer{Key: 1, Time: start.Add(time.Hour)})).Commit(ctx))(t)

	got = waiting()
	ok(ok(keel.OpenProcessingTimers(ctx, newCounting(t, s).space, "reminders"))(t).Set(ctx, 2, start))(t)
	if text := <-got; text != "2@0s<nil>" {
		t.Fatal(text)
	}
	ok(timers.Delete(ctx, 2, start))(t)
	short, cancel := context.WithTimeout(ctx, 30*time.Millisecond)
	defer cancel()
	refused(t, errOf(timers.Due(short, all, 10)), keel.ErrDeadline)
}

func TestABurstOfTimersComesInPagesAndStarvesNoKeyGroup(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx := t.Context()
	timers, b := ok(keel.DeclareEventTimers(ctx, c.space, "ends"))(t), c.client.Batch()
	for n := range int64(2500) {
		b.Add(timers.SetOp(1, second(2499-n)))
	}
	ok(b.Add(timers.SetOp(2, second(5000))).Commit(ctx))(t)
	scanned := 0
	for _, err := range timers.Scan(ctx, keel.ScanOptions{}) {
		noError(t, err)
		scanned++
	}
	var fired []int64
	for page := []keel.Timer{{}}; len(page) > 0; {
		page, b = ok(timers.Due(ctx, all, second(5000), 400))(t), c.client.Batch()
		if len(page) > 400 || len(fired) == 0 && page[len(page)-1].Key != int64(2) {
			t.Fatalf("a page has %d timers and ends with %v", len(page), page[len(page)-1])
		}
		for _, timer := range page {
			if b.Add(timers.ConsumeOp(timer)); timer.Key == int64(1) {
				fired = append(fired, timer.Time.Unix())
			}
		}
		ok(b.Commit(ctx))(t)
	}
	if len(fired) != 2500 || !slices.IsSorted(fired) || scanned != 2501 {
		t.Errorf("%d timers fired of %d", len(fired), scanned)
	}
}

func TestBadTimersAreRefused(t *testing.T) {
	c := newCounting(t, keeltest.New(t, keeltest.Options{}))
	ctx := t.Context()
	timers := ok(keel.DeclareEventTimers(ctx, c.space, "ends"))(t)
	for _, at := range []time.Time{{}, second(-1), second(1 << 40)} {
		refused(t, errOf(c.client.Batch().Add(c.count.AddOp(1, 1), timers.SetOp(1, at)).Commit(ctx)), keel.ErrInvalid, "time", "1970 to 9999")
	}
	c.wantEach(0)
	refused(t, errOf(timers.Due(ctx, all, second(1), 0)), keel.ErrInvalid, "limit")
	refused(t, errOf(timers.Due(ctx, keel.KeyGroups{Hi: 129}, second(1), 1)), keel.ErrInvalid, "hi <= 128")
	refused(t, errOf(keel.DeclareProcessingTimers(ctx, c.space, "ends")), keel.ErrConflict, "event-timers")
	refused(t, errOf(keel.OpenEventTimers(ctx, c.space, "count")), keel.ErrConflict, "kind")
	refused(t, errOf(keel.DeclareEventTimers(ctx, c.space.WithTTL(keel.TTL{Duration: time.Hour}), "short")), keel.ErrInvalid, "no TTL")
	refused(t, errOf(keel.DeclareEventTimers(ctx, c.space.WithFeed(keel.Feed{}), "ends")), keel.ErrInvalid, "no change feed")
}
