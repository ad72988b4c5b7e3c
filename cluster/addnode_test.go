package cluster_test

import (
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/testcluster"
	"github.com/keelstate/keelstate/objectstore/file"
)

type otherEngine struct{ engine.Driver }

func (otherEngine) Name() string { return "rocks" }

func TestUnsuitableNodeIsRefusedAndNothingChanges(t *testing.T) {
	simulated(t, func(t *testing.T) {
		store, err := file.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = store.Close() })
		flaw := func(*cluster.Options) {}
		m := &members{newKit(t, testcluster.Options{Nodes: 1, Configure: func(_ int, o *cluster.Options) {
			o.Objects, o.ObjectsURI = store, "file:///shared"
			flaw(o)
		}}), 0}
		add := nodeChange(meta.OperationAdd, m.Add(""))
		grpc, err := m.Net.Host("n2").Listen("n2:7001")
		m.noError(err)
		defer func() { _ = grpc.Close() }()
		go func() {
			for c, err := grpc.Accept(); err == nil; c, err = grpc.Accept() {
				_, _ = c.Write([]byte{0, 0, 0, 4, 0, 0, 0, 0, 0}) // HTTP/2 settings
				_ = c.Close()
			}
		}()
		for text, req := range map[string]cluster.RescaleRequest{
			"1 to 63 characters":  {Node: "a/b", RaftAddr: "n2:7000"},
			`"n2" is not host`:    {Node: "n2", RaftAddr: "n2"},
			`70000" is not host`:  {Node: "n2", RaftAddr: "n2:70000"},
			"cannot be reached":   {Node: "n2", RaftAddr: "n2:7002"},
			"not its gRPC":        {Node: "n2", RaftAddr: "n2:7001"},
			`calls itself "n2"`:   {Node: "n3", RaftAddr: "n2:7000"},
			"address of node n1":  {Node: "n2", RaftAddr: "n1:7000"},
			"is already a member": {Node: "n1", RaftAddr: "n2:7000"},
		} {
			req.Kind = meta.OperationAdd
			m.refuses(req, text)
		}
		_, err = m.Node(1).Init(m.ctx(), cluster.FoundSpec{Shards: 1, Nodes: []cluster.FoundNode{{ID: "n2", RaftAddr: "n2:7000"}}})
		m.noError(err)
		m.refuses(add, "another cluster")
		for text, f := range map[string]func(*cluster.Options){
			"--engine mem":         func(o *cluster.Options) { o.Driver = otherEngine{o.Driver} },
			"upgrade it":           func(o *cluster.Options) { o.MaxClusterVersion = 2 },
			"no object store":      func(o *cluster.Options) { o.Objects, o.ObjectsURI = nil, "" },
			"another object store": func(o *cluster.Options) { o.ObjectsURI = "file:///own" },
		} {
			flaw = f
			m.emptyDisk(1)
			m.refuses(add, text)
			if id := m.Node(1).Identity(); id.Cluster != "" {
				t.Fatalf("%s: the node was admitted", text)
			}
		}
		if all, err := m.Node(0).Operations(m.ctx()); err != nil || len(all) != 1 {
			t.Fatalf("operations %+v: %v", all, err)
		}
		m.awaitStatus("")
	})
}

func TestRescaleNeedsAFinalizedUpgrade(t *testing.T) {
	for _, version := range []int{1, 2} {
		simulatedRun(t, fmt.Sprint("from version ", version), func(t *testing.T) {
			m := &members{newKit(t, testcluster.Options{Nodes: 1, Configure: func(_ int, o *cluster.Options) { o.MaxClusterVersion = version }}), 0}
			version = meta.VersionRescale
			m.Restart(0)
			m.Add("")
			for _, kind := range []string{meta.OperationAdd, meta.OperationReplace, meta.OperationDrain, meta.OperationUndrain, meta.OperationRemove,
				meta.OperationSplit, meta.OperationMerge, meta.OperationMove, meta.OperationRebalance, meta.OperationReplication} {
				m.refuses(nodeChange(kind, 1), "finalize")
			}
			_, err := m.Node(0).FinalizeUpgrade(m.ctx(), nil, false)
			m.noError(err)
			m.change(meta.OperationAdd, 1)
			if got := m.Node(1).Identity().Version; got != version {
				t.Fatalf("the new node's directory has version %d", got)
			}
			m.awaitStatus("")
			m.Stop(1) // the first node does not depend on the second
			m.awaitOperation(m.begin(cluster.RescaleRequest{Kind: meta.OperationSplit, Shard: 1}), meta.PhaseDone, "")
		})
	}
}

func TestAddWhileANodeIsDownKeepsTheQuorum(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{}), 0}
		m.Stop(2)
		m.change(meta.OperationAdd, m.Add(""))
		if id := m.begin(nodeChange(meta.OperationAdd, 3)); id != 0 {
			t.Fatalf("repeating the add started operation %d", id)
		}
		m.Stop(3)
		m.declare()
		m.Start(2)
		m.Start(3)
		m.awaitStatus("")
	})
}

func TestAbortedAddIsRepeatedWithAnEmptyDisk(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{}), 0}
		add := nodeChange(meta.OperationAdd, m.Add(""))
		_ = m.Node(3).Drain(m.ctx()) // it never becomes ready
		id := m.begin(add)
		m.awaitOperation(id, meta.PhaseJoin, "not ready")
		first := m.groupsOn(3)[0].Replica
		m.Eventually("the add is aborted", func() error { return m.Node(0).AbortOperation(m.ctx(), id, false) })
		m.awaitOperation(id, meta.PhaseFailed, "aborted")
		m.awaitRemoved(3)
		m.awaitStatus("")
		m.refuses(add, "start it on an empty one")
		m.emptyDisk(3)
		m.change(meta.OperationAdd, 3)
		if m.groupsOn(3)[0].Replica == first {
			t.Fatalf("replica id %s is used again", first)
		}
		m.awaitStatus("")
	})
}

func TestNodeFindsAClusterWhoseOtherNodesAreAllNew(t *testing.T) {
	simulated(t, func(t *testing.T) {
		ports := map[int]int{}
		m := &members{newKit(t, movable(ports, 2)), 1}
		m.mustWrite(m.add("k", 1))
		m.change(meta.OperationDrain, 2)
		m.Stop(2)
		for old := range 2 {
			added := m.Add("")
			m.change(meta.OperationAdd, added)
			m.via = added
			m.change(meta.OperationRemove, old)
			m.Stop(old)
		}
		ports[2]++
		m.Start(2)
		m.via = 2
		m.change(meta.OperationUndrain, 2)
		m.awaitStatus("")
		m.wantSum(1)
	})
}
