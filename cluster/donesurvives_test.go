package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/internal/testcluster"
)

func TestDoneOperationsSurviveARestartOfAllNodes(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		m := &members{newKit(t, testcluster.Options{Engine: engine}), 0}
		added := m.Add("")
		for i, req := range []cluster.RescaleRequest{
			splitOf(1), splitOf(2), mergeOf(1, 2), nodeChange(meta.OperationAdd, added),
			{Kind: meta.OperationMove, Shard: 3, From: "n2", Node: "n4"}, mergeOf(1, 3),
		} {
			m.putAll(uint64(i + 1))
			m.reshape(req)
			m.restartAll()
			m.wantAll(uint64(i + 1))
		}
		m.awaitStatus("")
		m.checkHashes()
	})
}

// Cluster version 3 left the parent's image in a child's store on the memory engine.
func TestChildWhoseStoreIsStillTheParentsOpensFromItsSnapshot(t *testing.T) {
	simulated(t, func(t *testing.T) {
		m := &members{newKit(t, testcluster.Options{Nodes: 1}), 0}
		m.putAll(1)
		_, _, err := m.Node(0).SnapshotShard(m.ctx(), 1)
		m.noError(err)
		parent := filepath.Join(t.TempDir(), "parent")
		m.Stop(0)
		m.noError(handover.Link(filepath.Join(m.Dir(0), "groups/1/1/store-1"), parent))
		m.Start(0)
		m.reshape(splitOf(1))
		m.Stop(0)
		child := filepath.Join(m.Dir(0), "groups/2/1/store-1")
		m.noError(os.RemoveAll(child))
		m.noError(os.Rename(parent, child))
		m.Start(0)
		m.wantAll(1)
	})
}
