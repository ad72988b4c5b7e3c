package consume

import (
	"context"
	"fmt"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/client/internal/txn"
)

// The worker as a txn.Host.

const (
	// trust is for how long a worker calls functions without looking whether it has been replaced.
	trust = time.Second
	// stuck is from when a function that has not returned is reported.
	stuck = 10 * time.Second
)

func (w *worker) run(ctx context.Context, b *txn.Batch) error {
	w.longestWait = 0
	w.watch = time.AfterFunc(stuck, func() {
		if !w.reading.Load() {
			w.Logger.Warn("a function does not return; it must not hold a lock while it reads state, "+
				"because the functions of other keys run meanwhile", "topic", w.Topic)
		}
	})
	defer w.watch.Stop()
	return w.runner.Run(ctx, b)
}

// waiting keeps the time until the returned function is called from counting as a function's.
func (w *worker) waiting() func() {
	w.reading.Store(true)
	begun := time.Now()
	return func() {
		w.reading.Store(false)
		w.longestWait = max(w.longestWait, time.Since(begun))
	}
}

func (w *worker) Read(ctx context.Context, reads []*intercept.Read) {
	defer w.waiting()()
	w.Store.Read(ctx, reads)
}

// Proceed keeps a worker that was paused from calling functions for what its successor has stored.
func (w *worker) Proceed(ctx context.Context) error {
	if time.Since(w.verified) < trust {
		return nil
	}
	defer w.waiting()()
	defer w.watch.Reset(stuck)
	_, err := w.verify(ctx)
	return err
}

func (w *worker) Declaration(ctx context.Context, state uint32) (*keel.Declaration, error) {
	if d := w.declarations[state]; d != nil {
		return d, nil
	}
	defer w.waiting()()
	all, err := w.client.States(ctx, "")
	w.declarations = map[uint32]*keel.Declaration{}
	for _, d := range all {
		w.declarations[d.ID] = &d
	}
	if err == nil && w.declarations[state] == nil {
		err = keel.NewError(keel.ErrUndeclared, keel.OutcomeNotApplied, "state",
			fmt.Sprintf("the state with id %d was dropped, or the consumer's client may not read it", state))
	}
	return w.declarations[state], err
}

func (w *worker) Unsettled() []*txn.Batch { return w.batches }
