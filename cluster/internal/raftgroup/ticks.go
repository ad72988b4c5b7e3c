package raftgroup

import (
	"context"
	"iter"
	"time"
)

// Ticks yields at the multiples of an interval until ctx ends, the first time after at least
// half of one. All groups of a node then wake together, and their polls share messages.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[time.Time] {
	untilNext := func(from time.Time) time.Duration { return interval - time.Duration(from.UnixNano())%interval }
	return func(yield func(time.Time) bool) {
		timer := time.NewTimer(interval/2 + untilNext(time.Now().Add(interval/2)))
		defer timer.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case now := <-timer.C:
				if !yield(now) {
					return
				}
				timer.Reset(untilNext(time.Now()))
			}
		}
	}
}
