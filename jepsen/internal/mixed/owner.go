package mixed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

const (
	// pipelineDepth is how many batches a worker leaves on their way.
	pipelineDepth   = 4
	maxBatchOffsets = 500
)

// jobWorker owns key groups, and applies the source to them until it is fenced.
type jobWorker struct {
	*stream
	*streamClient
	name  string
	owner *keel.Owner
	r     *rand.Rand
	// born is how many rollbacks had begun when it acquired its key groups.
	born int64
	next [len(partitions)]uint64
	open []*keel.Pending
	// handled is the last page of timers that it has tried to consume.
	handled duePage

	// replaced is set before a successor begins to acquire. paused makes the worker stop with its
	// next batch prepared. wake is closed once it owns nothing, and done when it has ended.
	replaced, paused atomic.Bool
	wake, done       chan struct{}
}

// acquire returns a worker that does not run yet. The caller holds s.turn.
func (s *stream) acquire(index, workers int) (*jobWorker, error) {
	s.hired++
	w := &jobWorker{stream: s, streamClient: s.clients[s.hired%len(s.clients)],
		name: fmt.Sprintf("worker %d (%d of %d)", s.hired, index, workers),
		r:    rand.New(rand.NewPCG(s.r.Uint64(), 0)), born: s.rollbacksBegun.Load(),
		wake: make(chan struct{}), done: make(chan struct{})}
	var err error
	if w.owner, err = w.job.AcquireShare(s.ctx, index, workers); err != nil {
		return nil, fmt.Errorf("%s acquires: %w", w.name, err)
	}
	return w, w.seek()
}

func (w *jobWorker) seek() (err error) {
	for p := 0; p < len(partitions) && err == nil; p++ {
		w.next[p], err = w.owner.Offset(partitions[p])
	}
	return err
}

func (w *jobWorker) run() error {
	defer close(w.done)
	for w.ctx.Err() == nil {
		settled, b := w.rollbacksDone.Load(), w.prepare(w.head())
		if w.paused.Load() || closed(w.wake) {
			select {
			case <-w.wake:
				return w.writeLate(b)
			case <-w.ctx.Done():
				return nil
			}
		}
		err := w.send(b)
		if err != nil {
			err = w.resume(errors.Join(err, w.drain(0)), settled)
		}
		switch {
		case errors.Is(err, keel.ErrFenced) && (w.replaced.Load() || w.born != w.rollbacksBegun.Load()):
			return nil
		case errors.Is(err, keel.ErrFenced):
			return fmt.Errorf("it is fenced without a successor or a rollback: %w", err)
		case err != nil && !w.rolledBackSince(settled):
			return err
		case slices.Min(w.next[:]) >= w.head():
			pause(w.ctx, 2*w.sourcePeriod())
		}
	}
	return nil
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// prepare reads on in each partition. Batches are small unless the worker is far behind.
func (w *jobWorker) prepare(head uint64) *keel.Batch {
	b := w.owner.Batch()
	for p, name := range partitions {
		end := min(head, w.next[p]+1+w.r.Uint64N(3)+min((head-w.next[p])/2, maxBatchOffsets))
		for ; w.next[p] < end; w.next[p]++ {
			var ms []keel.Mutation
			if record := recordAt(p, w.next[p]); w.owner.Owns(keyOfRecord(record)) {
				ms = w.effects(record)
			}
			b.Record(name, w.next[p], ms...)
		}
	}
	return b
}

// send starts a batch, and at times fires timers in it or after it. A timer that another handler
// has consumed makes a shard refuse its part of the batch, with the records and the position.
func (w *jobWorker) send(b *keel.Batch) error {
	draw := w.r.IntN(16)
	// The job must see a reload. At a low rate, few workers live long enough to cause one by chance.
	provoke := w.count.reloads.Load() == 0 && w.r.IntN(2) == 0
	if provoke {
		draw = 0
	}
	var due duePage
	if draw < 2 {
		var err error
		if due, err = w.due(w.ctx, w.owner.KeyGroups(), eventTimeAt(slices.Min(w.next[:])), 20); err != nil {
			return err
		}
		if (provoke || w.r.IntN(2) == 0) && len(w.handled) > 0 {
			due = w.handled // as a handler that has lost a race
		}
		w.handled = due
	}
	if draw == 0 {
		if w.fire(b, due); !provoke && w.r.IntN(2) == 0 {
			_, err := b.Commit(w.ctx)
			return errors.Join(err, w.drain(0))
		}
	}
	w.open = append(w.open, b.Start(w.ctx))
	switch {
	case provoke:
		return w.drain(0)
	case draw == 1:
		w.open = append(w.open, w.fire(w.owner.Batch(), due).Start(w.ctx))
	case draw == 2, draw == 3:
		return errors.Join(w.owner.Flush(w.ctx), w.drain(0))
	}
	return w.drain(pipelineDepth)
}

// drain waits until only so many batches are open.
func (w *jobWorker) drain(leave int) (failed error) {
	for ; len(w.open) > leave; w.open = w.open[1:] {
		r, err := w.open[0].Wait(w.ctx)
		if err == nil && len(r.Parts) > 0 {
			w.count.batches.Add(1)
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// resume goes back in the source after batches have failed. It reloads only if the owner asks for
// it, so that an owner that takes a refused Commit back by itself is tested too.
func (w *jobWorker) resume(failed error, settled int64) error {
	switch {
	case errors.Is(failed, keel.ErrFenced):
		return failed
	case errors.Is(failed, keel.ErrPosition) || w.rolledBackSince(settled):
		w.count.reloads.Add(1)
		if err := w.owner.Reload(w.ctx); err != nil {
			return errors.Join(err, w.seek())
		}
	case !errors.Is(failed, keel.ErrPrecondition):
		return failed
	}
	return w.seek()
}

// writeLate is a worker that wakes up after it has lost all of its key groups. It starts every
// batch before it waits for any, because an owner that knows that it is fenced sends nothing.
func (w *jobWorker) writeLate(prepared *keel.Batch) error {
	settled := w.rollbacksDone.Load()
	var marks []keel.Mutation
	for n := range sourceKeys {
		if w.owner.Owns(sourceKey(n)) && (len(marks) == 0 || w.r.IntN(2) == 0) {
			marks = append(marks, w.list.AddOp(sourceKey(n), entryLate+" "+w.name))
		}
	}
	batches := []*keel.Batch{prepared, w.owner.Batch().Add(marks...), w.owner.Batch().Record(entryLate, 0, marks...)}
	late := make([]*keel.Pending, len(batches))
	for _, i := range w.r.Perm(len(batches)) {
		late[i] = batches[i].Start(w.ctx)
	}
	for i, p := range late {
		name := [...]string{"prepared batch", "write without a position", "write with a position"}[i]
		r, err := p.Wait(w.ctx)
		switch {
		case slices.ContainsFunc(r.Parts, func(p keel.PartResult) bool { return p.Err == nil }), err == nil && i > 0:
			return fmt.Errorf("its %s was applied after it had lost its key groups: %+v", name, r)
		case len(r.Parts) == 0: // the batch is empty, or the owner waits for a Reload
		case !errors.Is(err, keel.ErrFenced) && !w.rolledBackSince(settled):
			return fmt.Errorf("its late %s is not fenced: %w", name, err)
		case i == 1:
			w.count.fencedPlain.Add(1)
		case i == 2:
			w.count.fencedPositioned.Add(1)
		}
	}
	_ = w.drain(0) // these began in time, so each may have applied or not
	if err := w.owner.Reload(w.ctx); err == nil || !errors.Is(err, keel.ErrFenced) && !w.rolledBackSince(settled) {
		return errors.Join(errors.New("its Reload is not fenced"), err)
	}
	return nil
}

// replaceWorkers starts other workers in place of the current ones. Some of those run on while their
// successors acquire; the others are paused, and wake up after this or a later replacement.
func (s *stream) replaceWorkers() error {
	if err := s.turn.take(s.ctx); err != nil {
		return err
	}
	defer s.turn.give()
	old := s.workers
	for _, w := range old {
		w.replaced.Store(true)
		w.paused.Store(s.r.IntN(3) > 0)
	}
	s.workers, s.sleepers = nil, append(s.sleepers, old...)
	workers := 1 + s.r.IntN(3)
	for _, index := range s.r.Perm(workers) {
		w, err := s.acquire(index, workers)
		if err != nil {
			return err
		}
		for _, o := range old {
			a, b := o.owner.KeyGroups(), w.owner.KeyGroups()
			if a.Lo < b.Hi && b.Lo < a.Hi && o.born == w.born && w.owner.Token() <= o.owner.Token() {
				return fmt.Errorf("%s has token %d, and %s before it had %d",
					w.name, w.owner.Token(), o.name, o.owner.Token())
			}
		}
		s.workers = append(s.workers, w)
		s.spawn(w.name, w.run)
	}
	s.sleepers = slices.DeleteFunc(s.sleepers, func(w *jobWorker) bool {
		if w.paused.Load() && s.r.IntN(3) > 0 {
			return false
		}
		close(w.wake)
		return true
	})
	return nil
}

// direct replaces the workers until the stream is stopped. Some live long enough to advance idle key groups.
func (s *stream) direct(r *rand.Rand) error {
	for {
		if pause(s.working, time.Duration(200+r.IntN(1300))*time.Millisecond); s.working.Err() != nil {
			return s.finishSource()
		}
		if err := s.replaceWorkers(); err != nil {
			return err
		}
	}
}

// finishSource fences all workers, and applies the rest of the source with one more.
func (s *stream) finishSource() error {
	if err := s.turn.take(s.ctx); err != nil {
		return err
	}
	defer s.turn.give()
	for _, w := range s.workers {
		w.replaced.Store(true)
	}
	last, err := s.acquire(0, 1)
	if err != nil {
		return err
	}
	for _, w := range slices.Concat(s.workers, s.sleepers) {
		close(w.wake)
	}
	for s.end = s.head(); slices.Min(last.next[:]) < s.end; {
		last.open = append(last.open, last.prepare(s.end).Start(s.ctx))
	}
	return errors.Join(last.drain(0), last.owner.Flush(s.ctx))
}
