package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func setReplication(n int) cluster.RescaleRequest {
	return cluster.RescaleRequest{Kind: meta.OperationReplication, Replication: n}
}

// awaitReplicas waits until every shard has n voters, all on running nodes.
func (m *members) awaitReplicas(n int) {
	m.t.Helper()
	m.Eventually(fmt.Sprintf("every shard has %d voters", n), func() error {
		top, err := m.Node(m.via).Topology(m.ctx(), 0)
		if err != nil {
			return err
		}
		for _, sh := range top.Shards {
			voters := 0
			for _, i := range m.Running() {
				for _, g := range m.groupsOn(i) {
					if g.Group == sh.ID && g.Voter {
						voters++
					}
				}
			}
			if voters != n || len(sh.Replicas) != n {
				return fmt.Errorf("%d vote in %+v", voters, sh)
			}
		}
		return nil
	})
}

func TestSingleNodeBecomesFaultTolerantAndShrinksAgain(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		m := &members{newKit(t, testcluster.Options{Nodes: 1, Engine: engine}), 0}
		m.mustWrite(m.add("k", 1))
		m.change(meta.OperationAdd, m.Add(""))
		m.refuses(setReplication(3), "needs 3 nodes")
		m.change(meta.OperationAdd, m.Add(""))
		id := m.begin(setReplication(3))
		m.mustWrite(m.add("k", 1))
		for i := range 3 {
			m.Stop(i)
		}
		for i := range 3 {
			m.Start(i)
		}
		m.awaitOperation(id, meta.PhaseDone, "")
		m.awaitStatus("")
		m.checkHashes()

		m.Stop(0)
		m.via = 1
		m.mustWrite(m.add("k", 1))
		m.awaitOperation(m.begin(setReplication(1)), meta.PhaseDone, "")
		m.awaitReplicas(1)
		m.wantSum(3)
	})
}

func TestDiskIsReplacedInAClusterOfTwo(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 2, Configure: func(_ int, o *cluster.Options) { o.Rescale.RepairAfter = time.Hour }}), 1}
		m.mustWrite(m.add("k", 1))
		drain := nodeChange(meta.OperationDrain, 0)
		m.refuses(drain, "node drain n1 --reduce")
		m.refuses(nodeChange(meta.OperationReplace, 0), "node drain n1 --reduce")
		drain.Reduce = true
		m.awaitOperation(m.begin(drain), meta.PhaseDone, "")
		m.Stop(0)
		m.mustWrite(m.add("k", 1))
		m.emptyDisk(0)
		m.change(meta.OperationReplace, 0)
		m.change(meta.OperationUndrain, 0)
		m.awaitReplicas(2) // by the automatic repair
		m.awaitStatus("")
		m.checkHashes()
		m.wantSum(2)
	})
}

func TestDeadDiskAtReplicationTwoNamesTheRecovery(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Replication: 2}), 2}
		m.awaitStatus("")
		m.emptyDisk(0)
		m.refuses(nodeChange(meta.OperationReplace, 0), "keelctl cluster recover --lost n1 --dry-run")
	})
}

func TestReplicationNeedsClusterVersion4(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 2, Configure: func(_ int, o *cluster.Options) { o.MaxClusterVersion = meta.VersionRescale }}), 0}
		m.refuses(setReplication(1), "finalize")
		m.refuses(cluster.RescaleRequest{Kind: meta.OperationDrain, Node: "n2", Reduce: true}, "finalize")
	})
}

func TestFourthNodeInAUsedZoneLeavesTheZoneDispensable(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Zones: []string{"a", "b", "c"}}), 1}
		m.change(meta.OperationAdd, m.Add("a"))
		m.awaitStatus("")
		m.Stop(0)
		m.Stop(3)
		m.declare()
		m.mustWrite(m.add("k", 1))
	})
}

func TestRepairContinuesBesideAShardWithoutAQuorum(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 5, Shards: 5, Configure: func(_ int, o *cluster.Options) { o.Rescale.RepairAfter = time.Second }}), 0}
		m.awaitStatus("")
		before, err := m.Node(0).Topology(m.ctx(), 0)
		m.noError(err)
		lost := func(sh cluster.ShardInfo) (n int) {
			for _, r := range sh.Replicas {
				if r.Node == before.Shards[0].Replicas[0].Node || r.Node == before.Shards[0].Replicas[1].Node {
					n++
				}
			}
			return n
		}
		for i := range 5 {
			if lost(cluster.ShardInfo{Replicas: []cluster.ReplicaInfo{{Node: testcluster.ID(i)}}}) > 0 {
				m.Stop(i)
			}
		}
		m.Eventually("the shards with a quorum have left the lost nodes", func() error {
			now, err := m.Node(m.Running()[0]).Topology(m.ctx(), 0)
			m.noError(err)
			for i, sh := range now.Shards {
				if lost(before.Shards[i]) == 1 && lost(sh) > 0 {
					return fmt.Errorf("%+v", sh)
				}
			}
			return nil
		})
	})
}
