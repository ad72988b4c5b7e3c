package proposer

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/raftfsm"
)

func near() time.Duration { return 0 }

// closedLoop runs 64 clients that pause at random, in simulated time. It returns a write's mean
// time, and how many entries there were for each.
func closedLoop(t *testing.T, shards int, roundTrip, commit time.Duration) (mean time.Duration, entries float64) {
	t.Helper()
	const clients, writes = 64, 100
	var proposed, waited atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		propose := func(entry []byte, _ time.Duration) raft.ApplyFuture {
			proposed.Add(1)
			f := &fakeFuture{entry: entry, answered: make(chan struct{})}
			succeed(t)(f)
			time.AfterFunc(commit, func() { close(f.answered) })
			return f
		}
		waves, all := new(Waves), make([]*Proposer, shards)
		for i := range all {
			all[i] = New(propose, func() time.Duration { return roundTrip }, func() (uint64, error) { return 1, nil },
				raft.Future.Error, fakeMetrics(t), waves)
			defer all[i].Close()
		}
		var wg sync.WaitGroup
		for client := range clients {
			wg.Go(func() {
				for i := range writes {
					random := (client*writes + i) * 2654435761 >> 7
					<-time.After(time.Duration(random%5000) * time.Microsecond)
					begun, done := time.Now(), make(chan struct{})
					w := numbered(1, 10, func(raftfsm.Result) { close(done) })
					if err := all[random%shards].Submit(w); err != nil {
						t.Error(err)
						return
					}
					<-done
					waited.Add(int64(time.Since(begun)))
				}
			})
		}
		wg.Wait()
	})
	return time.Duration(waited.Load() / (clients * writes)), float64(proposed.Load()) / (clients * writes)
}

func TestEntriesToFarFollowersOverlapButSlowOnesAreGathered(t *testing.T) {
	const commit = 22 * time.Millisecond
	for _, shards := range []int{1, 11} {
		far, many := closedLoop(t, shards, 20*time.Millisecond, commit)
		loaded, few := closedLoop(t, shards, 0, commit)
		if far > commit*9/8 || loaded < commit*5/4 || few > many*2/3 {
			t.Errorf("%d shards: %v and %.2f entries a write with far followers, %v and %.2f under load",
				shards, far, many, loaded, few)
		}
	}
}
