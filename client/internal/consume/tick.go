package consume

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/internal/state/owner"
)

// Between batches, a worker stores the spans that had no records, and works out the job's watermark.

const (
	// These are in units of Options.Interval.
	measureEvery, expireEvery, signEvery = 5, 25, 100
	// tickShare keeps ticks to a tenth of a worker's time, up to longestPause between them.
	tickShare, longestPause = 10, 5 * time.Second
	// maxSkips bounds the fetches of one tick. With a backlog, many partitions are quiet only for want of a turn.
	maxSkips = 8
)

type schedule struct {
	nextTick, verified, measured, committed, expired, signed, compared time.Time
	// served says that records have had their turn since the last tick.
	served bool
}

// due reports whether so many intervals have passed since a time, and then sets that to now.
func (w *worker) due(last *time.Time, intervals time.Duration) bool {
	if time.Since(*last) < intervals*w.Interval {
		return false
	}
	*last = time.Now()
	return true
}

func (w *worker) tick(ctx context.Context) error {
	if err := w.Settle(ctx); err != nil {
		return err
	}
	if len(w.queue) == 0 {
		w.conflicts = 0
	}
	begun := time.Now()
	if err := w.storeLagging(ctx); err != nil {
		return err
	}
	stored, err := w.verify(ctx)
	if err != nil {
		return err
	}
	// The topic is asked second, so it has every record and partition that came before those watermarks (CO3).
	if w.due(&w.measured, measureEvery) || len(w.Timers) > 0 && w.lowest(stored) > w.watermark {
		if err := w.followTopic(ctx, stored); err != nil {
			return err
		}
	}
	if len(w.partitions) > 0 && w.due(&w.expired, expireEvery) {
		if err := w.expire(ctx); err != nil {
			return err
		}
	}
	if len(w.Timers) > 0 && len(w.partitions) > 0 && w.due(&w.compared, signEvery) {
		if err := w.checkNeighbours(ctx, stored); err != nil {
			return err
		}
	}
	w.beginSweeps()
	took := time.Since(begun)
	if w.mustYield(stored) {
		pause(ctx, w.Interval)
	}
	w.nextTick, w.served = time.Now().Add(max(w.Interval, min(tickShare*took, longestPause))), false
	return nil
}

// storeLagging also writes the first partition for the job's watermark, and now and then as a sign of life.
func (w *worker) storeLagging(ctx context.Context) error {
	var lagging []*span
	sign := w.due(&w.signed, signEvery)
	for id, p := range w.partitions {
		first := id == w.assigned[0]
		for _, s := range p.spans {
			now := *s
			if w.catchUp(&now); !first {
				now.sent.Reached = s.sent.Reached
			}
			if now.sent != s.sent || first && sign {
				lagging = append(lagging, s)
			}
		}
	}
	return w.store(ctx, lagging, false, w.catchUp)
}

// measure asks for the topic's extent.
func (w *worker) measure(ctx context.Context) error {
	now, err := w.Source.Extent(ctx)
	if err != nil {
		return err
	}
	if len(w.partitions) > 0 && (now.ID != w.extent.ID || len(now.Partitions) < len(w.extent.Partitions)) {
		return ErrRecreated // the next acquisition reports it
	}
	w.extent = now
	return nil
}

func (w *worker) followTopic(ctx context.Context, stored owner.Spans) error {
	err := w.measure(ctx)
	if err == nil {
		w.raiseWatermark(stored)
		w.reportDeserted(stored)
		err = w.advanceIdle(ctx, stored)
	}
	if _, fatal := errors.AsType[Fatal](err); fatal || errors.Is(err, ErrRecreated) {
		return err
	}
	if err != nil {
		w.warn("waiting for Kafka", err)
	} else if w.due(&w.committed, measureEvery) {
		w.commit(ctx)
	}
	return nil
}

func (w *worker) storedProgress(stored owner.Spans, partition int) owner.Partition {
	return stored.Lowest(w.nameOf(int32(partition)), 0, uint32(w.keyGroups()), w.keyGroups())
}

func (w *worker) lowest(stored owner.Spans) uint64 {
	low := w.storedProgress(stored, 0).Watermark
	for i := range w.extent.Partitions {
		low = min(low, w.storedProgress(stored, i).Watermark)
	}
	return low
}

func (w *worker) raiseWatermark(stored owner.Spans) {
	w.watermark = max(w.watermark, w.lowest(stored), stored.Reached(w.keyGroups()))
}

// advanceIdle gives the worker's idle partitions the lowest watermark of those that are not, or else the highest.
// Only a partition's own worker moves its watermark, so one that has stopped cannot be overtaken.
func (w *worker) advanceIdle(ctx context.Context, stored owner.Spans) error {
	active, highest := uint64(math.MaxUint64), uint64(0)
	for i, has := range w.extent.Partitions {
		p := w.storedProgress(stored, i)
		if highest = max(highest, p.Watermark); !p.Idle || int64(p.Next) < has.End {
			active = min(active, p.Watermark)
		}
	}
	skips := 0
	for id, p := range w.partitions {
		end := w.extent.Partitions[id].End
		quiet := time.Since(p.lastRecord) >= w.Idle && p.polled == int64(p.next)
		if quiet && p.polled < end && skips < maxSkips { // compaction may have left nothing there
			skips++
			next, err := w.Source.Skip(ctx, id, p.polled)
			if err != nil {
				return err
			}
			if p.polled, p.next = next, uint64(next); next < end {
				p.lastRecord = time.Now()
			}
		}
		if p.idle = quiet && p.polled >= end; p.idle {
			p.watermark = max(p.watermark, min(active, highest))
		}
	}
	return nil
}

func (w *worker) commit(ctx context.Context) {
	offsets := map[int32]int64{}
	for id, p := range w.partitions {
		offsets[id], _ = p.offsets()
	}
	if err := w.Source.Commit(ctx, offsets); err != nil {
		w.warn("offsets were not committed to Kafka, so lag tools show too much", err)
	}
}

// expire lets one worker move the watermark of states with a TTL in event time. All take in changed declarations.
func (w *worker) expire(ctx context.Context) error {
	if w.declarations = nil; w.partitions[0] == nil || w.watermark == 0 {
		return nil
	}
	if _, err := w.Job.AdvanceWatermark(ctx); !errors.Is(err, keel.ErrUndeclared) {
		return err
	}
	return nil
}

// mustYield reports whether another worker is starved. Of two that are, the one with the first partition goes on.
func (w *worker) mustYield(stored owner.Spans) bool {
	for i := range int32(len(w.extent.Partitions)) {
		if slices.ContainsFunc(stored[w.nameOf(i)], func(s owner.Span) bool { return s.Starved }) {
			return w.partitions[i] == nil
		}
	}
	return false
}
