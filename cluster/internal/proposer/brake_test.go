package proposer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/raftfsm"
)

func TestSlowHalvesTheRateForItsLeaseAndSparesLightLoad(t *testing.T) {
	for _, c := range []struct {
		bytes, halvings int
		want            float64
	}{{100 << 10, 1, 0.5}, {100 << 10, 3, 0.125}, {1 << 10, 4, 1}} {
		synctest.Test(t, func(t *testing.T) {
			propose := func(entry []byte, _ time.Duration) raft.ApplyFuture {
				f := &fakeFuture{entry: entry, answered: make(chan struct{})}
				succeed(t)(f)
				time.AfterFunc(20*time.Millisecond, func() { close(f.answered) })
				return f
			}
			p := New(propose, near, func() (uint64, error) { return 1, nil }, raft.Future.Error, fakeMetrics(t),
				new(Waves))
			defer p.Close()
			perSecond := func(long time.Duration) (writes float64) {
				done := make(chan struct{})
				for end := time.Now().Add(long); time.Now().Before(end); writes++ {
					if err := p.Submit(numbered(1, c.bytes, func(raftfsm.Result) { done <- struct{}{} })); err != nil {
						t.Fatal(err)
					}
					<-done
				}
				return writes / long.Seconds()
			}
			usual := perSecond(3 * rateMemory)
			p.Slow(c.halvings, 10*time.Second)
			if got := perSecond(10*time.Second) / usual; got < 0.9*c.want || got > 1.1*c.want {
				t.Errorf("%+v: the rate is %.3f of the usual", c, got)
			}
			if got := perSecond(2*time.Second) / usual; got < 0.9 {
				t.Errorf("%+v: after the lease, the rate is %.3f of the usual", c, got)
			}
		})
	}
}
