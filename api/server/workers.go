package server

import (
	"context"
	"sync"
)

// workers run a stream's reads. They live as long as the stream, because growing the stack
// of a new goroutine costs about as much as a read.
type workers struct {
	limit, started int
	// running counts the caller of run too, so adding to it never races with a Wait.
	running *sync.WaitGroup
	idle    chan func()
}

// run waits until a worker has taken f. One goroutine calls it, always with the same ctx.
func (w *workers) run(ctx context.Context, f func()) error {
	select {
	case w.idle <- f:
		return nil
	default:
	}
	if w.started < w.limit {
		w.started++
		w.running.Go(func() { w.work(ctx, f) })
		return nil
	}
	select {
	case w.idle <- f:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (w *workers) work(ctx context.Context, f func()) {
	for {
		f()
		select {
		case f = <-w.idle:
		case <-ctx.Done():
			return
		}
	}
}
