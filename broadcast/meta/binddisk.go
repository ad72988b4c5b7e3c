package meta

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// BindDiskTxn gives a node's name to an empty data directory. Of node it uses the id, disk,
// Raft address and Rejoin. A new or removed name becomes joining. Every replica of a member
// gets a new generation in the same transaction, so no view shows the new disk together with
// a replica id of the old one (rule R3).
func BindDiskTxn(v *View, node Node) (broadcast.Txn, error) {
	if err := v.RequireVersion(VersionRescale, "adding or replacing a node"); err != nil {
		return broadcast.Txn{}, err
	}
	if err := checkName("node", string(node.ID)); err != nil {
		return broadcast.Txn{}, err
	}
	if node.RaftAddr == "" || checkText("raft_addr", node.RaftAddr) != nil {
		return broadcast.Txn{}, base.Invalid("raft_addr", "give the node's Raft address as host:port")
	}
	var b builder
	next := Node{ID: node.ID, State: NodeJoining}
	for _, have := range v.Nodes() {
		switch {
		case have.ID == node.ID && have.State == NodeRemoved:
			next.Revision = have.Revision
		case have.ID == node.ID:
			next = *have
		case have.DiskID == node.DiskID && node.DiskID != "":
			return broadcast.Txn{}, conflict("disk", fmt.Sprintf("the disk is that of node %s; start node %s on an empty data directory", have.ID, node.ID))
		case have.RaftAddr == node.RaftAddr && have.State != NodeRemoved:
			return broadcast.Txn{}, conflict("raft_addr", fmt.Sprintf("%s is the address of node %s; use another, or remove that node first", have.RaftAddr, have.ID))
		}
	}
	next.DiskID, next.RaftAddr, next.Rejoin, next.Binding = node.DiskID, node.RaftAddr, node.Rejoin, uint64(v.Revision())
	// Writing the cluster's record fails a RaiseVersionTxn or BindDiskTxn that has not seen this one.
	b.replace(kindCluster, clusterKey, v.Cluster().Revision, v.Cluster())
	b.replace(kindNode, nameKey(kindNode, string(node.ID)), next.Revision, next)
	for _, have := range v.Shards() {
		key, shard := idKey(kindShard, uint64(have.ID)), *have
		b.expect(key, have.Revision)
		shard.Replicas = slices.Clone(have.Replicas)
		if r := shard.On(node.ID); r != nil {
			shard.MaxGeneration++
			r.Generation, r.ReplicaID = shard.MaxGeneration, base.MakeReplicaID(node.ID, shard.MaxGeneration)
			b.replace(kindShard, key, have.Revision, shard)
		}
	}
	return b.done()
}
