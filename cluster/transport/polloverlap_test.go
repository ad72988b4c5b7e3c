package transport

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelstate/keelstate/internal/net/memnet"
)

// TR6 holds for the further rounds to a far node, and a poll hardly waits for its round.
func TestPollsOfAFarNodeOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const oneWay, readers, reads = 10 * time.Millisecond, 64, 50
		n := memnet.New(3)
		a, b := startNode(t, n, "a"), startNode(t, n, "b")
		n.SetDelay("a", "b", oneWay, 0)
		n.SetDelay("b", "a", oneWay, 0)
		s := new(termServer)
		b.HandlePoll(s.answer)
		p := NewPoller(a.Transport, PollerOptions{Timeout: time.Minute})
		var wg sync.WaitGroup
		var waited atomic.Int64
		for reader := range readers {
			wg.Go(func() {
				for i := range reads {
					<-time.After(time.Duration((reader*reads+i)*7919%20_000) * time.Microsecond)
					begun, before := time.Now(), s.term.Add(1)
					if got, err := p.Poll(t.Context(), "b", 0); err != nil || got.Term < before {
						t.Errorf("a read at term %d got %+v, %v", before, got, err)
					}
					waited.Add(int64(time.Since(begun)))
				}
			})
		}
		wg.Wait()
		mean := time.Duration(waited.Load() / (readers * reads))
		if mean > 2*oneWay*9/8 || p.RoundTrip("b") != 2*oneWay || s.polls.Load() > readers*reads*3/4 {
			t.Errorf("a read took %v of a round trip of %v, in %d polls", mean, p.RoundTrip("b"), s.polls.Load())
		}
	})
}
