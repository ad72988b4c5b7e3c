package cluster_test

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func (k *kit) mustCompact(node int) (before, after uint64) {
	k.t.Helper()
	before, after, err := k.Node(node).CompactShard(k.ctx(), 1)
	if err != nil {
		k.t.Fatal(err)
	}
	return before, after
}

func TestACompactionWaitsForAReplicaThatLags(t *testing.T) {
	for _, isFull := range []bool{false, true} {
		simulatedRun(t, fmt.Sprint("full=", isFull), func(t *testing.T) {
			var full atomic.Bool
			k := newKit(t, testcluster.Options{Engine: "mem", Configure: fullWhen(&full)})
			k.mustWrite(k.put("k", "v"))
			full.Store(isFull)
			leader, slow := k.Leader(1), k.follower()
			eventually(t, "the nodes know their disks", func() bool {
				return k.Node(leader).DiskIsFull() == isFull && k.Node(slow).DiskIsFull() == isFull
			})
			k.Net.SetDelay(string(testcluster.ID(leader)), string(testcluster.ID(slow)), 50*time.Millisecond, 0)
			k.mustWrite(state.Mutation{State: k.values, Op: state.OpClear, Key: []byte("k")})
			cleared, err := k.Node(leader).AppliedCommand(1)
			if err != nil {
				t.Fatal(err)
			}
			k.mustCompact(3 - leader - slow)
			if applied, err := k.Node(slow).AppliedCommand(1); err != nil || applied < cleared {
				t.Errorf("the replica compacted at index %d, before the clear at %d: %v", applied, cleared, err)
			}
		})
	}
}

// Such a replica may need the room in order to catch up.
func TestReplicasThatCannotCatchUpAreCompactedAsTheyAre(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newKit(t, testcluster.Options{Engine: "mem"})
		leader := k.Leader(1)
		k.Node(k.follower()).MuteGroup(1)
		k.mustWrite(k.put("k", "v"))
		k.mustCompact(leader)
		k.Node(leader).MuteGroup(1)
		eventually(t, "the shard has no leader", func() bool { return !k.Node(leader).Leads(1) })
		k.mustCompact(leader)
	})
}

func TestAHashKeepsNoSpaceFromACompaction(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	k := newKit(t, testcluster.Options{Engine: "rocks", Configure: fullWhen(&full)})
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 256<<10)
	hashOnLeader := func() {
		mark := random.Uint64()
		k.Eventually("the leader hashes", func() error { return k.Node(k.Leader(1)).HashAsLeader(k.ctx(), 1, mark) })
	}
	for _, c := range []struct {
		name string
		hash func()
	}{
		{"a hash of all replicas", k.checkHashes},
		{"a hash that the followers are not asked for", hashOnLeader},
		{"such a hash on a full disk", func() {
			hashOnLeader()
			full.Store(true)
			for _, i := range k.Running() {
				eventually(t, "the disk is full", k.Node(i).DiskIsFull)
			}
		}},
	} {
		_, _ = random.Read(value)
		k.mustWrite(k.put("k", hex.EncodeToString(value)))
		k.mustCompact(0) // moves the value from the write cache into files
		c.hash()
		k.mustWrite(state.Mutation{State: k.values, Op: state.OpClear, Key: []byte("k")})
		if before, after := k.mustCompact(0); after >= uint64(len(value)) {
			t.Errorf("after %s, a compaction left %d of %d bytes", c.name, after, before)
		}
	}
}

// viewCounter counts the open views of its stores.
type viewCounter struct {
	engine.Driver
	open *atomic.Int64
}

type viewCountingStore struct {
	engine.Store
	open *atomic.Int64
}

type countedView struct {
	engine.View
	open *atomic.Int64
}

func (d viewCounter) Open(dir string) (engine.Store, error) {
	s, err := d.Driver.Open(dir)
	return viewCountingStore{s, d.open}, err
}

func (s viewCountingStore) NewView() (engine.View, error) {
	v, err := s.Store.NewView()
	if err != nil {
		return nil, err
	}
	s.open.Add(1)
	return countedView{v, s.open}, nil
}

func (v countedView) Close() {
	v.open.Add(-1)
	v.View.Close()
}

func TestAHashMarkThatNobodyAsksForClosesItsViewAndStillAnswers(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const mark = 7
		var open atomic.Int64
		k := newKit(t, testcluster.Options{Engine: "mem", Configure: func(i int, o *cluster.Options) {
			calm(i, o)
			o.Driver = viewCounter{o.Driver, &open}
		}})
		k.noError(k.Node(k.Leader(1)).HashAsLeader(k.ctx(), 1, mark))
		eventually(t, "both followers have the mark", func() bool { return open.Load() >= 2 })
		eventually(t, "no view is open", func() bool { return open.Load() == 0 })
		k.noError(k.Node(k.follower()).HashAsLeader(k.ctx(), 1, mark))
	})
}
