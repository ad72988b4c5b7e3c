package cluster_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// throttledDriver makes each write to its shards' stores outlast the election timeout.
type throttledDriver struct {
	engine.Driver
	on atomic.Bool
}

type throttledStore struct {
	engine.Store
	driver *throttledDriver
}

func (d *throttledDriver) Open(dir string) (engine.Store, error) {
	s, err := d.Driver.Open(dir)
	if err != nil || !strings.Contains(dir, "groups") {
		return s, err
	}
	return throttledStore{s, d}, nil
}

func (s throttledStore) Write(b *engine.Batch) error {
	if s.driver.on.Load() {
		time.Sleep(400 * time.Millisecond)
	}
	return s.Store.Write(b)
}

func TestLeaderStaysWhileItsFollowersApplySlowly(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var drivers [3]throttledDriver
		k := newKit(t, testcluster.Options{Engine: "mem", Configure: func(i int, o *cluster.Options) {
			drivers[i].Driver, o.Driver = o.Driver, &drivers[i]
		}})
		var err error
		if k.session, k.rev, _, err = k.Node(0).OpenSession(k.ctx(), 10*time.Minute); err != nil {
			t.Fatal(err)
		}
		k.mustWrite(k.add("n", 1))
		leader := k.Leader(1)
		for i := range drivers {
			drivers[i].on.Store(i != leader)
		}
		const writes = 350 // more than raft queues for a state machine
		for i := 1; i < writes; i++ {
			k.seq++
			if res := k.submit(leader, k.request(k.seq, k.add("n", 1))); res.Err != nil {
				t.Fatalf("write %d: %v", i, res.Err)
			}
		}
		for i := range drivers {
			drivers[i].on.Store(false)
		}
		if got := k.sum("n"); got != writes {
			t.Errorf("the sum is %d, want %d", got, writes)
		}
		k.checkHashes()
	})
}
