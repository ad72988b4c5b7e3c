package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/client/internal/txn"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	// lastWords bounds what a worker stores after it was told to stop.
	lastWords    = 10 * time.Second
	firstBackoff = 20 * time.Millisecond
	maxBackoff   = 2 * time.Second
)

// Prepared is a record that was decoded.
type Prepared struct {
	// Key is encoded for the keyspace.
	Key []byte
	// Time is zero if the record is not to move the watermark.
	Time time.Time
	// Run is called at most once, with the job's watermark.
	Run func(ctx context.Context, watermark time.Time) error
}

// TimerSet is a set of timers with its function.
type TimerSet struct {
	keel.Declaration
	Fire func(context.Context, keel.Timer) error
}

// Options describe a worker. Those that kafka.Consumer has too mean the same, and have no defaults.
type Options struct {
	Job    *keel.Job
	Source Source
	Topic  string
	// Prepare sets the Key, Value, Cause and Remedy of a problem. It then still returns the key if it can.
	Prepare        func(Record) (Prepared, *Problem)
	Timers         []TimerSet
	OnProblem      func(context.Context, *Problem) error
	Start          map[int32]int64
	OtherGroups    []string
	Lateness, Idle time.Duration
	// Interval is the least time between two looks at watermarks and timers.
	Interval time.Duration
	Logger   *slog.Logger
}

type worker struct {
	Options
	intercept.Store
	client *keel.Client
	runner txn.Runner
	label  string
	// stamp is the newest one given to a span.
	stamp    uint64
	assigned []int32
	// limit is the number of records or timers in the next batch.
	limit   int
	backoff time.Duration
	warned  map[string]time.Time
	// watch reports a function that does not return. reading says that the worker itself waits.
	watch   *time.Timer
	reading atomic.Bool
	// longestWait is that for the cluster, since the functions of the last batch began.
	longestWait time.Duration
	// further is what the search for a truncation has added to the overlap.
	further int64
	holding
}

// holding is what a worker forgets when it can no longer tell where its partitions are.
type holding struct {
	partitions   map[int32]*partition
	shards       []keygroup.Range
	extent       Extent
	declarations map[uint32]*keel.Declaration
	// queue has the records that are in no flight. stop is the error that follows them.
	queue   []*entry
	stop    error
	flights []*flight
	batches []*txn.Batch // those of the flights
	// conflicts counts the batches in a row that other writers have spoilt.
	conflicts int
	// watermark is the job's, as in owner.Span.
	watermark uint64
	sweeps    []sweep
	sightings []sighting
	schedule
}

// Run works until the context ends, and then returns nil.
func Run(ctx context.Context, o Options) error {
	client, store := intercept.Of(o.Job)
	w := &worker{Options: o, Store: store, client: client.(*keel.Client), label: label(),
		stamp: rand.Uint64() >> 1, limit: firstBatch, warned: map[string]time.Time{}}
	w.runner = txn.Runner{Host: w, KeyType: o.Job.Declaration().KeyType}
	err := Persist(ctx, o.Logger, func() error { return w.checkJob(ctx) })
	if err != nil {
		return err
	}
	intercept.Watch(w.runner.Cluster)
	defer w.runner.Close()
	for _, set := range o.Timers {
		w.runner.Timers = w.runner.Timers.With(set.ID)
	}
	// A step is not cut short, because the outcome of its requests would be unknown.
	working, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(lastWords, cancel) })()
	for ctx.Err() == nil && err == nil {
		if failure := w.step(working); working.Err() == nil {
			err = w.recover(ctx, failure)
		}
	}
	time.AfterFunc(lastWords, cancel)
	if failure := w.release(working, nil); failure != nil {
		w.Logger.Warn("the last positions were not stored; the next worker reads those records again", "error", failure)
	}
	return err
}

// Persist repeats a call until the cluster answers it, whatever timeout the client has. If the context ends first,
// it returns the context's error.
func Persist(ctx context.Context, log *slog.Logger, call func() error) error {
	for backoff := firstBackoff; ctx.Err() == nil; backoff = min(2*backoff, maxBackoff) {
		err := call()
		if err == nil || refused(err) {
			return err
		}
		if backoff == firstBackoff && ctx.Err() == nil {
			log.Warn("the worker waits for the cluster", "cause", err)
		}
		pause(ctx, backoff)
	}
	return ctx.Err()
}

func label() string {
	text := fmt.Sprint("pid ", os.Getpid())
	if host, err := os.Hostname(); err == nil && owner.CheckLabel("", text+" on "+host) == nil {
		text += " on " + host
	}
	return text
}

func (w *worker) checkJob(ctx context.Context) error {
	t, err := w.client.Topology(ctx)
	if err != nil {
		return err
	}
	if w.runner.Cluster = t.GetClusterId(); t.GetClusterVersion() < 5 {
		return keel.NewError(keel.ErrPrecondition, keel.OutcomeNotApplied, "cluster_version",
			"a consumer needs cluster version 5; upgrade every node, then run: keelctl cluster upgrade finalize")
	}
	owners, err := w.Job.Owners(ctx, keel.KeyGroups{})
	if slices.ContainsFunc(owners, func(o keel.GroupOwner) bool { return len(o.Position) > 0 }) {
		return keel.NewError(keel.ErrConflict, keel.OutcomeNotApplied, w.Job.Declaration().Name,
			"the job has positions of workers that own key groups; "+
				"use another group, and give it their offsets in Start")
	}
	own, spansErr := w.Spans(ctx)
	if err := cmp.Or(err, spansErr); err != nil {
		return err
	}
	return w.checkNeighbours(ctx, own)
}

func (w *worker) step(ctx context.Context) error {
	if assigned, done := w.Source.Assignment(); done != nil {
		defer done()
		w.assigned = slices.Sorted(slices.Values(assigned))
		return w.release(ctx, w.assigned)
	}
	switch {
	case w.partitions == nil || len(w.partitions) < len(w.assigned):
		return w.acquire(ctx)
	case len(w.sweeps) > 0:
		return w.fire(ctx)
	case len(w.queue) == 0 && w.stop != nil:
		if err := w.Settle(ctx); err != nil {
			return err
		}
		return cmp.Or(w.storeLagging(ctx), w.stop)
	case w.served && w.stop == nil && !time.Now().Before(w.nextTick):
		return w.tick(ctx)
	}
	w.served = true
	if len(w.queue) == 0 {
		w.poll(ctx)
	}
	return w.apply(ctx)
}

// recover returns the error that stops the worker. After any other but errAgain, it starts from what is stored.
func (w *worker) recover(ctx context.Context, err error) error {
	if fatal, ok := errors.AsType[Fatal](err); ok {
		return fatal.Err
	}
	switch {
	case err == nil, errors.Is(err, errAgain):
		return nil
	case errors.Is(err, errResharded), errors.Is(err, errFurtherBack):
	case errors.Is(err, keel.ErrUndeclared):
		return fmt.Errorf("the job %q or one of its states was dropped: %w", w.Job.Declaration().Name, err)
	case refused(err):
		return err
	default:
		w.warn("the worker is interrupted, and will continue from the stored positions", err)
		w.backoff = min(max(2*w.backoff, firstBackoff), maxBackoff)
		pause(ctx, w.backoff/2+rand.N(w.backoff/2))
	}
	w.holding = holding{}
	return nil
}

// refused reports whether the cluster would give the same answer again.
func refused(err error) bool {
	e, ok := errors.AsType[*keel.Error](err)
	passing := []error{keel.ErrFenced, keel.ErrIncarnation, keel.ErrSessionEnded, keel.ErrSessionForgot,
		keel.ErrDeadline, keel.ErrUnavailable, keel.ErrOutcomeUnknown}
	return ok && !e.Retryable && !slices.ContainsFunc(passing, func(p error) bool { return errors.Is(e, p) })
}

// warn repeats a text at most every ten seconds.
func (w *worker) warn(text string, err error) {
	if time.Since(w.warned[text]) > 10*time.Second {
		w.warned[text] = time.Now()
		w.Logger.Warn(text, "topic", w.Topic, "cause", err)
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// handle returns nil if the user's handler accepts a problem.
func (w *worker) handle(ctx context.Context, p *Problem) error {
	if p.Topic = w.Topic; w.OnProblem == nil {
		return Fatal{p}
	}
	if err := w.OnProblem(ctx, p); err != nil {
		return Fatal{err}
	}
	return nil
}
