package proposer

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/raftfsm"
)

// sharingNode is the proposers of one node on a raft that the test answers.
type sharingNode struct {
	t      *testing.T
	raft   fakeRaft
	shards []*Proposer
	seq    uint64
}

func newSharingNode(t *testing.T, shards int) *sharingNode {
	n := &sharingNode{t: t, raft: fakeRaft{proposed: make(chan *fakeFuture, 100)}}
	waves, ended := new(Waves), make(chan struct{})
	await := func(f raft.Future) error {
		select {
		case <-f.(*fakeFuture).answered:
			return nil
		case <-ended:
			return raft.ErrRaftShutdown
		}
	}
	for range shards {
		p := New(n.raft.propose, near, func() (uint64, error) { return 1, nil }, await, fakeMetrics(t), waves)
		t.Cleanup(p.Close)
		n.shards = append(n.shards, p)
	}
	t.Cleanup(func() { close(ended) })
	return n
}

func (n *sharingNode) submit(size int, shards ...int) {
	for _, s := range shards {
		n.seq++
		if err := n.shards[s].Submit(numbered(n.seq, size, func(raftfsm.Result) {})); err != nil {
			n.t.Fatal(err)
		}
		synctest.Wait()
	}
}

func (n *sharingNode) departed(want int) (entries []*fakeFuture) {
	n.t.Helper()
	synctest.Wait()
	for len(n.raft.proposed) > 0 {
		entries = append(entries, <-n.raft.proposed)
	}
	if len(entries) != want {
		n.t.Fatalf("%d entries departed, want %d", len(entries), want)
	}
	return entries
}

func (n *sharingNode) answer(entries []*fakeFuture) {
	for _, f := range entries {
		succeed(n.t)(f)
		close(f.answered)
	}
}

func TestEntriesGatherBehindAWaveButNotBehindItsSlowestShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSharingNode(t, 7)
		n.submit(1, 0, 1, 2, 3, 4)
		first := n.departed(minWave)
		n.submit(1, 5, 6, 5, 6, 5, 6)
		n.answer(first[:3])
		n.departed(0)
		n.answer(first[3:4])
		for _, f := range n.departed(2) {
			if got := numbersOf(t, f.entry); len(got) != 3 || got[0] > got[1] || got[1] > got[2] {
				t.Errorf("an entry holds the requests %v", got)
			}
		}
	})
}

func TestAStuckWaveHoldsEntriesBackOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSharingNode(t, 6)
		n.submit(1, 0, 1, 2, 3, 4)
		n.departed(minWave)
		start := time.Now()
		for range 3 {
			n.submit(1, 5)
			n.answer([]*fakeFuture{<-n.raft.proposed})
			synctest.Wait()
		}
		if took := time.Since(start); took != maxWaveTime {
			t.Errorf("three writes took %v", took)
		}
	})
}

func TestALargeEntryDoesNotWaitForAWave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSharingNode(t, 6)
		n.submit(1, 0, 1, 2, 3, 4)
		n.submit(worthwhileBytes, 5)
		n.departed(minWave + 1)
	})
}
