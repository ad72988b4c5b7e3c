package mixed

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/internal/job"
)

// feature is one kind of state of a worker.
type feature struct {
	name string
	// apply takes the state from event n-1 to n, and checks what that must lead to.
	apply func(ctx context.Context, n int64) error
	// position reads how many events the state has. It is nil if the state cannot tell.
	position func(ctx context.Context) (int64, error)
	// enough, if not nil, fails until the events so far prove something.
	enough func() error
	// finish, if not nil, checks what the events have left, and removes all but keyed state.
	finish func(ctx context.Context) error
	done   atomic.Int64
	// least and most bound the position in the savepoint.
	least, most atomic.Int64
}

// sequences is a job whose workers each apply numbered events, one after the other, to features of their own.
type sequences struct {
	crew
	workers     int
	build       func(*sequencer) ([]*feature, error)
	sequencers  []*sequencer
	all         []*feature
	rollingBack atomic.Bool
}

// sequencer is one worker, with a client of its own.
type sequencer struct {
	*sequences
	number   int
	name     string
	client   *keel.Client
	features []*feature
	probe    *keel.Value[int64]
	// idle keeps the worker between two events.
	idle turn
	// told counts the new incarnations that it was told of, and rounds how often each feature has had an event.
	told, rounds atomic.Int64
}

// Start implements job.Job.
func (s *sequences) Start(ctx context.Context, env job.Env) error {
	return s.begin(ctx, env, func() (err error) {
		for i := range s.workers {
			w := &sequencer{sequences: s, number: i, name: fmt.Sprint("w", i), idle: make(turn, 1)}
			if w.client, err = s.open(); err != nil {
				return err
			}
			if w.probe, err = keel.DeclareValue(s.ctx, s.keyspace(w.client, "plain"), "probe", keel.Int64); err != nil {
				return err
			}
			if w.features, err = s.build(w); err != nil {
				return err
			}
			s.sequencers, s.all = append(s.sequencers, w), append(s.all, w.features...)
			s.spawn("worker "+w.name, w.run)
		}
		return nil
	})
}

func (w *sequencer) run() error {
	for ; w.working.Err() == nil; w.rounds.Add(1) {
		for _, f := range w.features {
			if err := w.idle.take(w.ctx); err != nil {
				return err
			}
			began := time.Now()
			err := w.event(f)
			if w.idle.give(); err != nil {
				return fmt.Errorf("%s, event %d: %w", f.name, f.done.Load()+1, err)
			}
			pause(w.working, max(60*time.Millisecond, w.period(w.workers)-time.Since(began)))
		}
	}
	return nil
}

func (w *sequencer) event(f *feature) error {
	err := f.apply(w.ctx, f.done.Load()+1)
	if err == nil {
		f.done.Add(1)
		return nil
	}
	if !w.rollingBack.Load() {
		return err
	}
	// A read may be the first to meet a rollback. The next write must then report it.
	if _, next := w.probe.Set(w.ctx, w.name, 0); !errors.Is(errors.Join(err, next), keel.ErrIncarnation) {
		return errors.Join(fmt.Errorf("%w; the next write was not told of a rollback", err), next)
	}
	for _, f := range w.features {
		if err := f.rewind(w.ctx); err != nil {
			return fmt.Errorf("after a rollback, %s: %w", f.name, err)
		}
	}
	w.told.Add(1)
	return nil
}

func (f *feature) rewind(ctx context.Context) error {
	if f.position == nil {
		return nil
	}
	got, err := f.position(ctx)
	for errors.Is(err, keel.ErrIncarnation) && ctx.Err() == nil { // the rollback was repeated
		got, err = f.position(ctx)
	}
	if least, most := f.least.Load(), f.most.Load(); err == nil && (got < least || got > most) {
		err = fmt.Errorf("it has %d events, and the savepoint has %d to %d", got, least, most)
	}
	f.done.Store(got)
	return err
}

// awaitRound waits until each worker has begun and ended a round.
func (s *sequences) awaitRound() error {
	rounds, floors := counters{}, map[string]int64{}
	for _, w := range s.sequencers {
		name := "rounds of " + w.name
		rounds[name], floors[name] = &w.rounds, w.rounds.Load()+1
	}
	return s.awaitAbove(rounds, floors)
}

// At implements job.Job. The first worker idles through a rollback.
func (s *sequences) At(ctx context.Context, m job.Moment) error {
	return s.step(ctx, func() error {
		switch m {
		case job.BeforeSavepoint:
			for _, f := range s.all {
				f.least.Store(f.done.Load())
			}
			return nil
		case job.AfterSavepoint:
			for _, f := range s.all {
				f.most.Store(f.done.Load() + 1)
			}
		case job.BeforeRollback:
			s.rollingBack.Store(true)
			return s.sequencers[0].idle.take(s.ctx)
		case job.AfterRollback:
			s.sequencers[0].idle.give()
			if err := s.awaitRound(); err != nil {
				return err
			}
			s.rollingBack.Store(false)
			for _, w := range s.sequencers {
				if told := w.told.Load(); told == 0 || w.number == 0 && told > 1 {
					return fmt.Errorf("worker %s was told of the rollback %d times", w.name, told)
				}
			}
		}
		return s.awaitRound()
	})
}

// Finish implements job.Job.
func (s *sequences) Finish(ctx context.Context) (string, error) {
	var events int64
	err := s.step(ctx, func() error {
		for _, f := range s.all {
			if f.enough == nil {
				continue
			}
			if err := s.await(f.name+" has been tried", f.enough); err != nil {
				return err
			}
		}
		if err := s.join(); err != nil {
			return err
		}
		failures := make([]error, len(s.all))
		for i, f := range s.all {
			if events += f.done.Load(); f.finish != nil {
				s.running.Go(func() { failures[i] = f.finish(s.ctx) })
			}
		}
		s.running.Wait()
		if err := errors.Join(failures...); err != nil {
			return err
		}
		return s.dropStates()
	})
	return fmt.Sprintf("%d events of %d workers were read back", events, s.workers), err
}
