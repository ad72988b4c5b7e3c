package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// movable is a cluster with gossip whose nodes start on port 7000 plus their entry in ports.
func movable(ports map[int]int, replication int) testcluster.Options {
	return testcluster.Options{Gossip: true, Replication: replication, Addr: func(i int) string { return fmt.Sprintf("n%d:%d", i+1, 7000+ports[i]) }}
}

func TestB27RemovedNodeDisturbsNobody(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var m *members
		m = &members{newKit(t, testcluster.Options{Nodes: 4, Configure: func(i int, o *cluster.Options) {
			if i == 4 { // n5 takes the address of n3
				o.Network, o.RaftAddr, o.AdvertiseRaftAddr = m.Net.Host("n3"), "n3:7000", "n3:7000"
			}
		}}), 0}
		m.mustWrite(m.add("k", 1))
		m.Net.Isolate("n3", "n1", "n2", "n4")
		m.change(meta.OperationRemove, 2)
		m.Net.HealAll()
		for range 2 {
			m.awaitRemoved(2)
			m.Eventually("nobody is connected to it", func() error {
				for _, peer := range []string{"n1", "n2", "n4"} {
					if m.Net.Conns(peer, "n3")+m.Net.Conns("n3", peer) > 0 {
						return fmt.Errorf("%s is", peer)
					}
				}
				return nil
			})
			m.awaitStatus("")
			m.Restart(2)
		}

		m.emptyDisk(2) // the same name again
		m.change(meta.OperationAdd, 2)
		if had := m.Node(2).Identity().Replicas; len(had) != 0 {
			t.Fatalf("the new disk has opened replicas of the old one: %v", had)
		}
		m.change(meta.OperationRemove, 2)
		m.awaitRemoved(2)
		m.Stop(2)

		m.Add("") // another name at the same address
		m.awaitOperation(m.begin(cluster.RescaleRequest{Kind: meta.OperationAdd, Node: "n5", RaftAddr: "n3:7000"}), meta.PhaseDone, "")
		m.awaitStatus("")
		m.wantSum(1)
	})
}

func TestLastNodeDoesNotWaitForRemovedPeersToRebuildIt(t *testing.T) {
	simulated(t, func(t *testing.T) {
		k := newCopyKit(t, 1)
		m := &members{k, 0}
		m.change(meta.OperationAdd, m.Add(""))
		m.change(meta.OperationRemove, 1)
		eventually(t, "its address is forgotten", func() bool {
			raw, err := os.ReadFile(filepath.Join(k.Dir(0), "PEERS"))
			return err == nil && !strings.Contains(string(raw), "n2")
		})
		k.mustWrite(k.put("k", "acknowledged"))
		k.Stop(0)
		k.cutLog(0, beforeTheWrite)
		if err := k.TryStart(0); err == nil || !strings.Contains(err.Error(), "accept-data-loss") {
			t.Fatalf("the start on a truncated log: %v", err)
		}
	})
}

// B27 too.
func TestB67NodesReturnAtNewAddresses(t *testing.T) {
	simulated(t, func(t *testing.T) {
		ports := map[int]int{}
		m := &members{newKit(t, movable(ports, 3)), 0}
		for _, moving := range [][]int{{0}, {1}, {0, 1, 2}} {
			for _, i := range moving {
				m.Stop(i)
			}
			for _, i := range moving {
				ports[i]++
				m.Start(i)
			}
			m.awaitStatus("")
			m.mustWrite(m.add("k", 1))
		}
		ports[2]++
		m.emptyDisk(2)
		m.change(meta.OperationReplace, 2)
		m.Eventually("each node has one record, with its address", func() error {
			top, err := m.Node(0).Topology(m.ctx(), 0)
			m.noError(err)
			for i, n := range top.Nodes {
				if len(top.Nodes) != 3 || n.RaftAddr != m.Node(i).RaftAddr() {
					return fmt.Errorf("%+v", top.Nodes)
				}
			}
			return nil
		})
		m.wantSum(3)
	})
}

func TestNodesReturnAtNewAddressesWithoutGossip(t *testing.T) {
	simulated(t, func(t *testing.T) {
		ports := map[int]int{}
		o := movable(ports, 3)
		o.Gossip = false
		m := &members{newKit(t, o), 0}
		for _, moving := range [][]int{{0}, {1, 2}} {
			for _, i := range moving {
				m.Stop(i)
			}
			for _, i := range moving {
				ports[i]++
				m.Start(i)
			}
			for _, m.via = range m.Running() {
				m.awaitStatus("")
				m.Eventually("the records have the new addresses", func() error {
					top, err := m.Node(m.via).Topology(m.ctx(), 0)
					m.noError(err)
					for i, n := range top.Nodes {
						if n.RaftAddr != m.Node(i).RaftAddr() {
							return fmt.Errorf("%+v", top.Nodes)
						}
					}
					return nil
				})
			}
			m.mustWrite(m.add("k", 1))
		}
		m.wantSum(2)
	})
}

func TestSystemVotersFollowZonesAndDrains(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 5, Zones: []string{"a", "a", "a", "b", "b"}}), 1}
		awaitLearner := func(learner int) {
			m.Eventually("all but one vote", func() error {
				for i := range 6 {
					if g := m.groupsOn(i)[0]; g.Voter == (i == learner) {
						return fmt.Errorf("%+v", g)
					}
				}
				return nil
			})
			m.awaitStatus("")
		}
		m.awaitStatus("")
		m.change(meta.OperationAdd, m.Add("c"))
		awaitLearner(2)
		m.change(meta.OperationDrain, 0)
		awaitLearner(0)
	})
}
