package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/client/internal/txn"
	"github.com/keelstate/keelstate/keygroup"
)

// entry is a record from its poll until all shards have stored it. Without a key, it only moves the offset.
type entry struct {
	Record
	Prepared
	of     *partition
	group  keygroup.Group
	timeMs uint64
}

// poll fills the queue, up to the first record that stops the worker.
func (w *worker) poll(ctx context.Context) {
	records, err := w.Source.Poll(ctx, min(max(time.Until(w.nextTick), 0), w.Interval), maxBatch)
	if err != nil {
		w.stop = err // so that the positions of the records before it are stored
	}
	entries, now := make([]entry, len(records)), time.Now()
	for i, r := range records {
		e, p := &entries[i], w.partitions[r.Partition]
		if p != nil && r.Epoch > p.checked {
			if err := w.checkEpoch(p, r); err != nil {
				w.stop = err
				break
			}
		}
		if p == nil || r.Offset < p.polled {
			continue
		}
		if *e = (entry{Record: r, of: p}); r.Data != nil {
			p.lastRecord, p.idle = now, false
			if err := w.prepare(ctx, e); err != nil {
				w.stop = err
				break
			}
		}
		p.polled, w.queue = r.Offset+1, append(w.queue, e)
	}
}

func (w *worker) prepare(ctx context.Context, e *entry) (err error) {
	var problem *Problem
	if e.Prepared, problem = w.Prepare(e.Record); e.Key != nil {
		if e.group, err = keygroup.GroupOfKey(w.runner.KeyType, e.Key, w.keyGroups()); err != nil {
			return Fatal{err}
		}
	}
	if problem == nil {
		e.timeMs = uint64(max(e.Time.UnixMilli(), 0))
		return nil
	}
	_, passed := e.of.offsets()
	if e.Key != nil {
		passed = int64(e.of.spanOf(e.group).sent.Next)
	}
	if e.Prepared = (Prepared{}); e.Offset < passed {
		return nil
	}
	problem.Partition, problem.Offset = e.Partition, e.Offset
	problem.Remedy += "; to skip the record, let OnProblem accept it"
	if _, high := e.of.offsets(); high <= e.Offset { // or a reset would take some key groups back
		problem.Remedy += ", or " + w.resetRemedy(e.of, e.Offset+1)
	}
	return w.handle(ctx, problem)
}

// apply runs the functions of the next records, and starts their writes.
func (w *worker) apply(ctx context.Context) error {
	entries := w.queue[:min(len(w.queue), w.limit)]
	if len(entries) == 0 {
		return nil
	}
	f := newFlight(len(entries), func(cause error) error { return w.blame(entries[0], cause) })
	tasks := make([]txn.Task, len(entries))
	for i, e := range entries {
		if s := e.of.spanOf(e.group); e.Key != nil && uint64(e.Offset) >= s.sent.Next { // CO2
			tasks[i], f.touched[s] = w.task(e), true
			f.Add(e.Key, e.group, &tasks[i])
		}
	}
	if err := w.run(ctx, &f.Batch); err != nil {
		failed, err := w.failedTask(ctx, f, tasks, err)
		if failed >= 0 { // the records before it run again, and are stored
			w.queue, w.stop, err = w.queue[:failed], w.blame(entries[failed], err), nil
		}
		return err
	}
	f.entries, w.queue = entries, w.queue[len(entries):]
	for _, e := range entries {
		p := e.of
		if _, noted := f.before[p]; !noted {
			f.before[p] = p.progress
		}
		if p.next, p.epoch = uint64(e.Offset)+1, max(p.epoch, e.Epoch); !e.Time.IsZero() {
			p.watermark = max(p.watermark, e.timeMs-min(e.timeMs, uint64(w.Lateness.Milliseconds()))+1)
		}
	}
	return w.send(ctx, f)
}

func (w *worker) task(e *entry) txn.Task {
	t := txn.Task{Partition: uint32(e.Partition), Run: func(ctx context.Context) error {
		run := e.Run
		if e.Run = nil; run == nil { // the first run may have changed the decoded value
			again, problem := w.Prepare(e.Record)
			if problem != nil {
				return problem.Cause
			}
			run = again.Run
		}
		if w.watermark == 0 {
			return run(ctx, time.Time{})
		}
		return run(ctx, time.UnixMilli(int64(w.watermark-1)).UTC())
	}}
	if !e.Time.IsZero() {
		t.TimeMs = &e.timeMs
	}
	return t
}

// failedTask returns the task that has ended a batch, or -1 if that was no function's fault. A function may have
// read what a failed flight was to write, or two states between which another writer came. So it is blamed only once
// the shard has confirmed its reads.
func (w *worker) failedTask(ctx context.Context, f *flight, tasks []txn.Task, cause error) (int, error) {
	if err := w.Settle(ctx); err != nil {
		return -1, err
	}
	if !errors.Is(cause, txn.ErrTask) {
		return -1, w.retry(f, cause)
	}
	f.KeepFailedReads()
	if err := cmp.Or(w.send(ctx, f), w.Settle(ctx)); err != nil {
		return -1, err
	}
	i := slices.IndexFunc(tasks, func(t txn.Task) bool { return t.Err != nil })
	return i, fmt.Errorf("%w: %w", ErrFunction, tasks[i].Err)
}

func (w *worker) blame(e *entry, cause error) error {
	return Fatal{&Problem{Topic: w.Topic, Partition: e.Partition, Offset: e.Offset, Cause: cause,
		Remedy: "nothing of the record is stored, so remove the cause and start the worker again"}}
}
