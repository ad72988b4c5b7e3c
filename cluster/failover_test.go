package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

const slowElection = 3 * time.Second

func withSlowTimeouts(_ int, o *cluster.Options) {
	o.ElectionTimeout, o.CommitTimeout, o.CheckInterval = slowElection, slowElection, 500*time.Millisecond
}

func name(node int) string { return string(testcluster.ID(node)) }

func (m *members) statusOn(node int) cluster.GroupStatus { return m.groupsOn(node)[1] }

func TestEndedLeaderIsReplacedWithoutTheElectionTimeout(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{3, 5} {
		for behind := range 3 { // which follower lacks the last write, if any
			simulatedRun(t, fmt.Sprintf("%d nodes, behind %d", nodes, behind), func(t *testing.T) {
				m := &members{newKit(t, testcluster.Options{Nodes: nodes, Replication: nodes, Configure: withSlowTimeouts}), 0}
				leader := m.Leader(1)
				term := m.statusOn(leader).Term
				if behind > 0 {
					m.Net.Block(name(leader), name((leader+behind)%nodes))
				}
				m.mustWrite(m.put("k", "before"))
				ended := time.Now()
				// Its host crashes at once. Closing what is left of the node is not part of the failover.
				var closing sync.WaitGroup
				defer closing.Wait()
				closing.Go(func() { m.Stop(leader) })
				synctest.Wait()
				m.Net.HealAll()
				m.Leader(base.SystemGroup)
				if got := m.value("k"); got != "before" {
					t.Errorf("the value is %q", got)
				}
				m.mustWrite(m.put("k", "after"))
				if took, terms := time.Since(ended), m.statusOn(m.Leader(1)).Term-term; took > slowElection/10 || terms != 1 {
					t.Errorf("writes resumed after %v of simulated time and %d terms", took, terms)
				}
			})
		}
	}
}

func TestLostConnectionsDoNotDeposeALeaderThatAMajorityHears(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Configure: withSlowTimeouts}), 0}
		leader := m.Leader(1)
		term := m.statusOn(leader).Term
		for range 5 {
			m.Net.Cut(name(leader), name((leader+1)%3))
			m.Net.Cut(name(leader), name((leader+2)%3))
			time.Sleep(slowElection / 2)
		}
		for other := 1; other < 3; other++ { // to one follower, the leader is gone
			follower := name((leader + other) % 3)
			m.Net.Partition(name(leader), follower)
			m.Net.Cut(name(leader), follower)
			time.Sleep(3 * slowElection)
			m.Net.HealAll()
			time.Sleep(2 * slowElection)
		}
		if now := m.statusOn(leader).Term; now != term || !m.Node(leader).Leads(1) {
			t.Errorf("the term went from %d to %d", term, now)
		}
	})
}

func TestFollowerCatchesUpWithoutFurtherWrites(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Configure: withSlowTimeouts}), 0}
		leader, follower := m.Leader(1), m.follower()
		m.mustWrite(m.put("k", "0"))
		m.Net.Block(name(leader), name(follower))
		for i := range 1000 {
			m.mustWrite(m.put("k", fmt.Sprint(i)))
		}
		m.Net.HealAll()
		healed, last := time.Now(), m.statusOn(leader).Last
		m.Eventually("the follower has all entries", func() error {
			if has := m.statusOn(follower).Last; has < last {
				return fmt.Errorf("%d of %d", has, last)
			}
			return nil
		})
		if took := time.Since(healed); took >= slowElection {
			t.Errorf("the follower waited for the commit timeout: %v of simulated time", took)
		}
	})
}
