package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/keeltest/cluster"
	node "github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/testcluster"
)

// B34, HO1
func TestRescaleUnderLoad(t *testing.T) {
	for _, name := range []string{"mem", "rocks"} {
		t.Run(name, func(t *testing.T) {
			r := newRescaling(t, cluster.Options{Engine: name})
			child := r.split(1)
			grandchild := r.split(child)
			r.do(node.RescaleRequest{Kind: meta.OperationMove, Shard: child, Node: r.addNode()})
			r.merge(child, grandchild)
			r.merge(1, child)
			r.split(1)
			r.do(node.RescaleRequest{Kind: meta.OperationRebalance})
			r.do(node.RescaleRequest{Kind: meta.OperationRemove, Node: "n2"})
			r.Stop(1)
			for _, i := range r.Nodes().Running() {
				r.Restart(i)
			}
			r.verify()
		})
	}
}

// B79: with one replica, every step of a move decides the quorum.
func TestRescaleFromOneNodeToAnother(t *testing.T) {
	r := newRescaling(t, cluster.Options{Nodes: 1})
	child := r.split(1)
	r.addNode()
	r.do(node.RescaleRequest{Kind: meta.OperationDrain, Node: "n1"})
	r.Stop(0)
	r.do(node.RescaleRequest{Kind: meta.OperationRemove, Node: "n1"})
	r.merge(1, child)
	r.verify()
}

// B33
func TestReplicaThatMissesASplit(t *testing.T) {
	for name, meanwhile := range map[string]func(r *rescaling, child base.GroupID){
		"replays it": func(r *rescaling, child base.GroupID) { r.split(child) },
		"gets a snapshot": func(r *rescaling, _ base.GroupID) {
			r.Nodes().Eventually("the log is cut", func() error {
				_, _, err := r.node().SnapshotShard(r.t.Context(), 1)
				return err
			})
		},
		"has lost the parent": func(r *rescaling, _ base.GroupID) {
			r.do(node.RescaleRequest{Kind: meta.OperationMove, Shard: 1, From: "n3", Node: "n4"})
		},
		"has lost both to a merge": func(r *rescaling, child base.GroupID) {
			r.do(node.RescaleRequest{Kind: meta.OperationMove, Shard: 1, From: "n3", Node: "n4"})
			r.merge(1, child)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRescaling(t, cluster.Options{})
			r.addNode()
			r.Stop(2)
			meanwhile(r, r.split(1))
			r.awaitWrites()
			r.Start(2)
			r.verify()
		})
	}
}

// B31: the old leader is cut off, so it hears of none of the changes.
func TestOldRoutesServeNothing(t *testing.T) {
	r := newRescaling(t, cluster.Options{Shards: 2})
	spare := r.addNode()
	r.Nodes().Eventually("n3 leads", func() error {
		_, err := r.node().TransferLeader(t.Context(), 2, "n3")
		return err
	})
	r.Nodes().Net.Isolate("n3", "n1", "n2", "n4")
	refused := func(when string) {
		for _, i := range r.Nodes().Running() {
			q := state.Query{State: engine.FamilyID(r.sum.Declaration().ID), Kind: state.QueryGet, Key: []byte("k0")}
			if reply, err := r.Nodes().Node(i).Read(t.Context(), &node.ReadRequest{Route: node.Route{Group: 2, Epoch: 1}, Queries: []state.Query{q}}); err == nil {
				t.Fatalf("%s, node %s answered by the old route: %+v", when, testcluster.ID(i), reply)
			}
		}
	}
	r.split(2)
	refused("after a split")
	r.do(node.RescaleRequest{Kind: meta.OperationMove, Shard: 2, From: "n3", Node: spare})
	r.merge(1, 2)
	refused("after a merge")
	r.Nodes().Net.HealAll()
	r.verify()
}

// B36, B40
func TestMapIsWalkedAndEmptiedAcrossSplitAndMerge(t *testing.T) {
	r := newRescaling(t, cluster.Options{Nodes: 1, Engine: "rocks"})
	r.stopLoad()
	m, err := keel.DeclareMap(t.Context(), r.client.Keyspace("rescale", keel.String.Type()), "map", keel.Int64, keel.Int64)
	r.must(err)
	entries := make([]keel.Entry[int64, int64], 2001)
	for i := range entries {
		entries[i].Key = int64(i)
	}
	for _, key := range []string{"a", "b", "c", "d"} {
		_, err := m.PutAll(t.Context(), key, entries...)
		r.must(err)
		var seen []int64
		var child base.GroupID
		for userKey, err := range m.Keys(t.Context(), key) {
			r.must(err)
			switch seen = append(seen, userKey); len(seen) {
			case 1000:
				child = r.split(1)
				_, err = m.Remove(t.Context(), key, seen...)
				r.must(err)
			case 2000:
				r.merge(1, child)
			}
		}
		_, err = m.Remove(t.Context(), key, seen[1000:]...)
		r.must(err)
		if empty, err := m.IsEmpty(t.Context(), key); !empty || len(seen) != len(entries) {
			t.Fatalf("key %s: saw %d entries; empty: %t, %v", key, len(seen), empty, err)
		}
	}
	r.verify()
}

// B61
func TestCheckpointsAndCompactionsBesideARescale(t *testing.T) {
	r := newRescaling(t, cluster.Options{Engine: "rocks"})
	for _, req := range []node.RescaleRequest{
		{Kind: meta.OperationSplit, Shard: 1}, {Kind: meta.OperationMove, Shard: 2, Node: r.addNode()}, {Kind: meta.OperationMerge, Shard: 1, Other: 2},
	} {
		plan := r.begin(req)
		r.must(r.node().CreateCheckpoint(t.Context(), func(*node.CheckpointInfo) error { return nil }))
		r.Nodes().Eventually("a compaction returns", func() error {
			_, _, err := r.node().CompactShard(t.Context(), 1)
			return err
		})
		if op := r.awaitEnd(plan.Operation); op.Phase != meta.PhaseDone {
			t.Fatalf("%+v", op)
		}
	}
	r.verify()
}

func TestMoveThatCannotFinishIsAbortedAndRepeated(t *testing.T) {
	r := newRescaling(t, cluster.Options{})
	req := node.RescaleRequest{Kind: meta.OperationMove, Shard: 1, Node: r.addNode(), Token: "first"}
	unblock := r.blockReplicas(3)
	id := r.begin(req).Operation
	if again := r.begin(req).Operation; again != id {
		t.Fatalf("a retry started operation %d after %d", again, id)
	}
	if _, err := r.node().Rescale(t.Context(), node.RescaleRequest{Kind: meta.OperationSplit, Shard: 1}); !errors.Is(err, base.ErrConflict) {
		t.Fatalf("a split of the moving shard: %v", err)
	}
	r.must(r.node().AbortOperation(t.Context(), id, false))
	if op := r.awaitEnd(id); op.Phase != meta.PhaseFailed || len(r.shards()[0].Replicas) != 3 {
		t.Fatalf("%+v, %+v", op, r.shards())
	}
	unblock()
	req.Token = "second"
	r.do(req)
	r.verify()
}

func (r *rescaling) awaitReplicaOn(id base.NodeID, want bool) {
	r.t.Helper()
	r.Nodes().Eventually("the replicas have moved", func() error {
		if all := fmt.Sprint(r.shards()); strings.Contains(all, string(id)+"/") != want {
			return errors.New(all)
		}
		return nil
	})
}

func TestLostNodeIsDrainedAndFilledAgainByPolicy(t *testing.T) {
	r := newRescaling(t, cluster.Options{Nodes: 4, Shards: 3, Rescale: node.RescalePolicy{RepairAfter: time.Second, Balance: true}})
	r.Stop(3)
	r.awaitReplicaOn("n4", false)
	r.Start(3)
	r.awaitReplicaOn("n4", true)
	r.verify()
}

// B71: the system group's leader alone cannot reach a node. A second node, which is really
// lost, shows that enough time has passed.
func TestOneBrokenLinkMovesNothing(t *testing.T) {
	r := newRescaling(t, cluster.Options{Nodes: 5, Rescale: node.RescalePolicy{RepairAfter: time.Second}})
	r.stopLoad()
	leader := r.Nodes().Leader(base.SystemGroup)
	others := slices.DeleteFunc([]int{4, 3, 2}, func(i int) bool { return i == leader })
	r.Nodes().Net.Partition(string(testcluster.ID(leader)), string(testcluster.ID(others[0])))
	r.Stop(others[1])
	r.Nodes().Eventually("the lost node is drained", func() error {
		topology, err := r.node().Topology(t.Context(), 0)
		r.must(err)
		if n := topology.Nodes[others[0]]; n.State != string(meta.NodeMember) {
			t.Fatalf("%+v", n)
		}
		if n := topology.Nodes[others[1]]; n.State != string(meta.NodeDraining) {
			return fmt.Errorf("%+v", n)
		}
		return nil
	})
}

func TestBusyShardIsSplitByPolicy(t *testing.T) {
	r := newRescaling(t, cluster.Options{Nodes: 1, Rescale: node.RescalePolicy{SplitOps: 20}})
	r.Nodes().Eventually("the shard is split", func() error {
		if len(r.shards()) == 1 {
			return errors.New("there is one")
		}
		return nil
	})
	r.verify()
}

func TestTTLIsChangedDuringSplitsAndMerges(t *testing.T) {
	r := newRescaling(t, cluster.Options{Nodes: 1})
	ttl := time.Hour
	for _, req := range []node.RescaleRequest{{Kind: meta.OperationSplit, Shard: 1}, {Kind: meta.OperationMerge, Shard: 1, Other: 2}} {
		before := len(r.shards())
		r.begin(req)
		for deadline := time.Now().Add(testcluster.Wait); len(r.shards()) == before; ttl += time.Minute {
			if time.Now().After(deadline) {
				t.Fatalf("the %s has not changed the shards while the TTL kept changing", req.Kind)
			}
			_, err := keel.DeclareValue(t.Context(), r.client.Keyspace("rescale", keel.String.Type()).WithTTL(keel.TTL{Duration: ttl}), "expiring", keel.Int64)
			r.must(err)
		}
	}
	r.verify()
}
