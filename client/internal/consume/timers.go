package consume

import (
	"context"
	"fmt"
	"slices"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/client/internal/txn"
	"github.com/keelstate/keelstate/keygroup"
)

// sweep is one pass over the due timers of a set. Records wait for it, so that timers cannot pile up.
type sweep struct {
	*TimerSet
	// watermarkMs is nil in processing time.
	watermarkMs *uint64
	group       uint32
	cursor      []byte
}

func (w *worker) beginSweeps() {
	for i := 0; i < len(w.Timers) && len(w.partitions) > 0; i++ {
		if set := &w.Timers[i]; set.Kind == keel.KindProcessingTimers {
			w.sweeps = append(w.sweeps, sweep{TimerSet: set})
		} else if w.watermark != 0 {
			w.sweeps = append(w.sweeps, sweep{TimerSet: set, watermarkMs: new(w.watermark - 1)})
		}
	}
}

// fire handles one page of the first sweep. There is no flight before or after it.
func (w *worker) fire(ctx context.Context) error {
	if w.conflicts >= starving {
		if err := w.storeLagging(ctx); err != nil {
			return err
		}
	}
	s, m := &w.sweeps[0], uint32(w.keyGroups())
	share := &pb.TimerShare{Of: uint32(len(w.extent.Partitions))}
	for _, id := range w.assigned {
		share.Partitions = append(share.Partitions, uint32(id))
	}
	page := &intercept.Read{Group: keygroup.Group(s.group), Query: &pb.Query{State: s.ID,
		Kind: pb.QueryKind_QUERY_KIND_SWEEP_TIMERS, KeyGroups: &pb.Range{Lo: s.group, Hi: m}, Cursor: s.cursor,
		WatermarkMs: s.watermarkMs, TimerShare: share, Limit: uint32(w.limit)}}
	if w.Read(ctx, []*intercept.Read{page}); page.Err != nil {
		return page.Err
	}
	if timers := page.Answer.GetTimers(); len(timers) > 0 {
		if again, err := w.firePage(ctx, s, timers); again || err != nil {
			return err
		}
	}
	if s.group, s.cursor = page.Answer.GetKeyGroups().GetHi(), page.Answer.GetNext(); s.group >= m {
		w.sweeps = w.sweeps[1:]
	}
	return nil
}

// firePage says whether the functions have changed which timers the page has.
func (w *worker) firePage(ctx context.Context, s *sweep, timers []*pb.Timer) (again bool, _ error) {
	f := newFlight(len(timers), func(cause error) error { return s.blame(timers[0], cause) })
	tasks := make([]txn.Task, len(timers))
	for i, t := range timers {
		p, g := w.partitions[int32(t.Partition%uint32(len(w.extent.Partitions)))], keygroup.Group(t.KeyGroup)
		tasks[i] = txn.Task{Partition: uint32(p.id), Timer: t, Timers: s.ID,
			Run: func(ctx context.Context) error { return s.Fire(ctx, s.decode(t)) }}
		if s.watermarkMs != nil {
			tasks[i].TimeMs = &t.TimeMs
		}
		f.touched[p.spanOf(g)] = true
		f.Add(t.Key, g, &tasks[i])
	}
	if err := w.run(ctx, &f.Batch); err != nil {
		failed, err := w.failedTask(ctx, f, tasks, err)
		if failed >= 0 {
			err = s.blame(timers[failed], err)
		}
		return false, err
	}
	if err := w.send(ctx, f); err != nil {
		return false, err
	}
	again = s.watermarkMs != nil && f.SetsTimer(s.ID, *s.watermarkMs) ||
		slices.ContainsFunc(tasks, func(t txn.Task) bool { return t.Postponed })
	return again, w.Settle(ctx)
}

func (s *TimerSet) decode(t *pb.Timer) keel.Timer {
	out := keel.Timer{Time: time.UnixMilli(int64(t.TimeMs)).UTC(), Group: t.KeyGroup, Version: t.Version}
	out.Key, _ = keygroup.Decode(s.KeyType, slices.Clone(t.Key)) // the shard has validated it
	if t.Namespace != nil {
		out.Namespace = keel.NamespaceOf(t.Namespace)
	}
	return out
}

func (s *TimerSet) blame(t *pb.Timer, cause error) error {
	timer := s.decode(t)
	return Fatal{fmt.Errorf("timers %s/%s, key %.200q, time %s: %w; the timer is still set, so remove the cause and "+
		"start the worker again", s.Keyspace, s.Name, fmt.Sprint(timer.Key),
		timer.Time.Format(time.RFC3339Nano), cause)}
}
