package raftgroup

import (
	"context"
	"sync/atomic"
	"time"
)

// FollowerIndex gets read indexes from a group's leader. Reads that wait together share one
// call, which starts after they have arrived.
type FollowerIndex struct {
	rounds *readIndexer
	// askedAt is when a recent successful call began. One that ends late may set it back, which is safe.
	askedAt atomic.Pointer[time.Time]
}

// NewFollowerIndex returns one for which catchUp gets an index and waits until it is applied.
func NewFollowerIndex(ctx context.Context, catchUp func(context.Context) error) *FollowerIndex {
	f := &FollowerIndex{}
	f.rounds = newReadIndexer(ctx, func(ctx context.Context) readPoint {
		asked := time.Now()
		err := catchUp(ctx)
		if err == nil {
			f.askedAt.Store(&asked)
		}
		return readPoint{err: err}
	})
	return f
}

// Await returns once the replica has every write that was acknowledged more than maxAge
// ago, by its own monotonic clock.
func (f *FollowerIndex) Await(ctx context.Context, maxAge time.Duration) error {
	if at := f.askedAt.Load(); at != nil && time.Since(*at) < maxAge {
		return nil
	}
	_, err := f.rounds.wait(ctx)
	return err
}

// Close waits for the running call. The context of NewFollowerIndex must have ended.
func (f *FollowerIndex) Close() { f.rounds.close() }
