package server

import (
	"context"
	"sync"
)

// keptWorkers is how many workers of a stream wait for more work.
const keptWorkers = 8

// workers run a stream's reads. They are reused, because growing the stack of a new
// goroutine was a seventh of the cost of a read.
type workers struct {
	// running counts the caller of run too, so adding to it never races with a Wait.
	running *sync.WaitGroup
	slots   chan struct{} // one value per worker
	idle    chan func()
}

// run waits until a worker has taken f. ctx is that of the stream.
func (w *workers) run(ctx context.Context, f func()) error {
	select {
	case w.idle <- f:
		return nil
	default:
	}
	select {
	case w.idle <- f:
	case w.slots <- struct{}{}:
		w.running.Go(func() { w.work(ctx, f) })
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

func (w *workers) work(ctx context.Context, f func()) {
	defer func() { <-w.slots }()
	for f(); len(w.slots) <= keptWorkers; f() {
		select {
		case f = <-w.idle:
		case <-ctx.Done():
			return
		}
	}
}
