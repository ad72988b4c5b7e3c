package meta

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// SetReplicationTxn records how many replicas each shard should have. It changes no shard.
func SetReplicationTxn(v *View, replication int) (broadcast.Txn, error) {
	if err := v.RequireVersion(Version4, "changing the replication"); err != nil {
		return broadcast.Txn{}, err
	}
	if replication < 1 || replication > MaxNodes {
		return broadcast.Txn{}, base.Invalid("replication", fmt.Sprintf("from 1 to %d", MaxNodes))
	}
	next := *v.Cluster()
	next.Replication = replication
	var b builder
	b.replace(kindCluster, clusterKey, next.Revision, next)
	return b.done()
}

// DropReplicaTxn takes a learner out of a shard's record without a successor. It raises
// MaxGeneration, because the first replica of a record at generation 1 may bootstrap the group.
func DropReplicaTxn(v *View, id base.GroupID, node base.NodeID) (broadcast.Txn, error) {
	have := v.Shard(id)
	if have == nil || have.On(node) == nil || have.On(node).Role != RoleLearner {
		return broadcast.Txn{}, conflict("replicas", fmt.Sprintf("shard %s has no learner on node %s", id, node))
	}
	next := *have
	next.Replicas = slices.DeleteFunc(slices.Clone(have.Replicas), func(r Replica) bool { return r.Node == node })
	next.MaxGeneration++
	var b builder
	if err := b.checkReplicas(v, &next); err != nil {
		return broadcast.Txn{}, err
	}
	b.replace(kindShard, idKey(kindShard, uint64(id)), have.Revision, next)
	return b.done()
}

// Voters returns the nodes whose replica of the shard should vote.
func (s *Shard) Voters() []base.NodeID {
	var nodes []base.NodeID
	for _, r := range s.Replicas {
		if r.Role == RoleVoter {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}
