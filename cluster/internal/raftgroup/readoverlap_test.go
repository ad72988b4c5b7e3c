package raftgroup

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// CL2 holds for rounds that overlap, also if they end out of order.
func TestRoundsToFarVotersOverlapAndServeNoLaterRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip, readers, reads = 20 * time.Millisecond, 32, 100
		var commit, rounds, waited atomic.Int64
		ctx, cancel := context.WithCancel(t.Context())
		r := newReadIndexer(ctx, func(context.Context) readPoint {
			index := commit.Load()
			<-time.After(roundTrip + time.Duration(rounds.Add(1)%5/4)*5*time.Millisecond)
			return readPoint{index: uint64(index)}
		})
		var wg sync.WaitGroup
		for reader := range readers {
			wg.Go(func() {
				for i := range reads {
					<-time.After(time.Duration((reader*reads+i)*7919%5000) * time.Microsecond)
					begun, arrived := time.Now(), commit.Add(1)
					if index, err := r.wait(ctx); err != nil || index < uint64(arrived) {
						t.Errorf("a read that arrived at %d got %d, %v", arrived, index, err)
					}
					waited.Add(int64(time.Since(begun)))
				}
			})
		}
		wg.Wait()
		cancel()
		r.close()
		mean := time.Duration(waited.Load() / (readers * reads))
		if mean > roundTrip*6/5 || rounds.Load() > readers*reads/2 {
			t.Errorf("a read took %v, and there were %d rounds", mean, rounds.Load())
		}
	})
}
