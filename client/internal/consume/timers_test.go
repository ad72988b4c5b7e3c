package consume_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/consume"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
)

// windows counts events in windows of ten seconds, whose state would expire before they end if it could.
// It returns the closed windows of the key "a".
func (k *kit) windows() (closed func() any) {
	ctx := k.t.Context()
	expiring := k.space.WithTTL(keel.TTL{Duration: 10 * time.Second, EventTime: true})
	open := must(keel.DeclareReducing(ctx, expiring, "open", "sum", keel.Int64))
	ends := must(keel.DeclareEventTimers(ctx, k.space, "ends"))
	out := must(keel.DeclareList(ctx, k.space, "out", keel.String))
	k.onRecord = func(ctx context.Context, e event) error {
		end := e.n - e.n%10 + 10
		must(open.In(fmt.Sprint(end)).Add(ctx, e.key, 1))
		_, err := ends.Set(ctx, e.key, time.Unix(end, 0))
		return err
	}
	k.onTimer(ends.Declaration(), func(ctx context.Context, t keel.Timer) {
		end := fmt.Sprint(t.Time.Unix())
		must(out.Add(ctx, t.Key, fmt.Sprint(end, ":", must(open.In(end).Load(ctx, t.Key)).Value)))
	})
	return func() any { return must(out.Get(ctx, "a")) }
}

func (k *kit) onTimer(d keel.Declaration, f func(context.Context, keel.Timer)) {
	k.options.Timers = append(k.options.Timers, consume.TimerSet{Declaration: d,
		Fire: func(ctx context.Context, t keel.Timer) error { f(ctx, t); return nil }})
}

func (k *kit) awaitWatermark(seconds int64) {
	k.t.Helper()
	k.await("the watermark", seconds, func() any { return must(k.options.Job.Watermark(k.t.Context())).Unix() })
}

func TestWindowOfAKeyThatMovesClosesOnceAndWhole(t *testing.T) {
	k := newKit(t, 1, cluster.Options{})
	closed := k.windows()
	k.produce(0, event{"a", 1}, event{"a", 11})
	k.run(0)
	k.await("the first window", "[10:1]", closed)
	k.produce(1, event{"a", 12}, event{"a", 25})
	k.produce(0, event{"b", 100})
	k.await("the old partition is ahead", "[3]", k.offsets)
	k.run(1)
	k.await("the second", "[10:1 20:2]", closed)
	k.awaitWatermark(25)
	k.await("state expires", 25, func() any { return must(k.space.Watermark(t.Context())).Unix() })
	k.want("windows", closed(), "[10:1 20:2]")
}

func TestIdlePartitionHoldsTimersOnlyWhileItHasUnreadRecords(t *testing.T) {
	k := newKit(t, 2, cluster.Options{})
	k.options.Idle = time.Millisecond
	closed := k.windows()
	k.produce(0, event{"a", 1}, event{"a", 11})
	k.run(0)
	idle := k.run(1)
	k.await("the first window", "[10:1]", closed)
	idle.stop()
	k.produce(1, event{"a", 12})
	k.produce(0, event{"a", 35})
	k.await("the other worker goes on", "[3 0]", k.offsets)
	k.await("and rests", true, func() any { return must(k.options.Job.Spans(t.Context()))[0].Idle })
	k.run(1)
	k.await("the second", "[10:1 20:2]", closed)
}

func TestTimersThatATimerSetsOrDeletesKeepTheirOrder(t *testing.T) {
	k, ctx := newKit(t, 1, cluster.Options{}), t.Context()
	timers := must(keel.DeclareEventTimers(ctx, k.space, "timers"))
	later := must(keel.DeclareProcessingTimers(ctx, k.space, "later"))
	fired := must(keel.DeclareList(ctx, k.space, "fired", keel.Int64))
	k.onRecord = func(ctx context.Context, e event) error {
		for _, at := range []int64{10, 30, 40, 200} {
			must(timers.Set(ctx, e.key, time.Unix(at, 0)))
		}
		return nil
	}
	k.onTimer(timers.Declaration(), func(ctx context.Context, t keel.Timer) {
		switch must(fired.Add(ctx, t.Key, t.Time.Unix())); t.Time.Unix() {
		case 10:
			must(timers.Set(ctx, t.Key, time.Unix(20, 0)))
		case 20:
			must(timers.Delete(ctx, t.Key, time.Unix(30, 0)))
		case 40:
			must(later.In("n").Set(ctx, t.Key, time.Now()))
		}
	})
	k.onTimer(later.Declaration(), func(ctx context.Context, t keel.Timer) { must(fired.Add(ctx, t.Key, -1)) })
	for key := range 300 { // several pages
		k.produce(0, event{fmt.Sprint(key), 100})
	}
	k.run(0)
	for key := range 300 {
		k.await("they fire", "[10 20 40 -1]", func() any { return must(fired.Get(ctx, fmt.Sprint(key))) })
	}
}
