package meta

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/internal/base"
)

// ShardOrigin says how the child of a split began. It never changes, so a replica that
// starts late begins at the same place as the others.
type ShardOrigin struct {
	Parent base.GroupID `json:"parent"`
	Epoch  base.Epoch   `json:"epoch"`
	// Index is that of the split in the parent's log.
	Index uint64 `json:"index"`
	// Voters are the nodes of the first configuration, all in generation 1.
	Voters []base.NodeID `json:"voters"`
}

// ReserveShardTxn takes NextShardID for the child of a split.
func ReserveShardTxn(v *View) (broadcast.Txn, error) {
	var b builder
	b.advance(v, counterShard, v.next(counterShard)+1)
	return b.done()
}

// PublishSplitTxn records the split that the parent has applied at an index.
func PublishSplitTxn(v *View, s RescaleSpec, index uint64, leader base.NodeID) (broadcast.Txn, error) {
	have := v.Shard(s.Left)
	if have == nil || s.At <= have.Lo || s.At >= have.Hi || s.Epoch != have.Epoch+1 {
		return broadcast.Txn{}, conflict("shard", fmt.Sprintf("shard %s has changed since its split was planned", s.Left))
	}
	parent := *have
	parent.Hi, parent.Epoch = s.At, s.Epoch
	child := Shard{ID: s.Right, Lo: s.At, Hi: have.Hi, Epoch: s.Epoch, Birth: s.Birth, PreferredLeader: leader, MaxGeneration: 1,
		Origin: &ShardOrigin{Parent: s.Left, Epoch: s.Epoch, Index: index}}
	for _, r := range have.Replicas {
		child.Replicas = append(child.Replicas, Replica{Node: r.Node, Generation: 1, ReplicaID: base.MakeReplicaID(r.Node, 1), Role: RoleVoter})
		child.Origin.Voters = append(child.Origin.Voters, r.Node)
	}
	var b builder
	if err := b.checkReplicas(v, &child); err != nil {
		return broadcast.Txn{}, err
	}
	b.replace(kindShard, idKey(kindShard, uint64(parent.ID)), have.Revision, parent)
	b.replace(kindShard, idKey(kindShard, uint64(child.ID)), 0, child)
	return b.done()
}

// PublishMergeTxn records the merge that the left shard has applied.
func PublishMergeTxn(v *View, s RescaleSpec) (broadcast.Txn, error) {
	left, right := v.Shard(s.Left), v.Shard(s.Right)
	if left == nil || right == nil || left.Hi != right.Lo {
		return broadcast.Txn{}, conflict("shard", fmt.Sprintf("shards %s and %s have changed since their merge was planned", s.Left, s.Right))
	}
	merged := *left
	merged.Hi, merged.Epoch = right.Hi, s.Epoch
	var b builder
	b.replace(kindShard, idKey(kindShard, uint64(left.ID)), left.Revision, merged)
	b.expect(idKey(kindShard, uint64(right.ID)), right.Revision)
	b.delete(idKey(kindShard, uint64(right.ID)))
	return b.done()
}

// ShardGone reports whether a shard was merged away, or its split was aborted. An old
// view never says so of a shard that exists, because ids are given once.
func (v *View) ShardGone(id base.GroupID) bool {
	if id == base.SystemGroup || id >= v.NextShardID() || v.Shard(id) != nil {
		return false
	}
	for _, r := range v.RunningRescales() {
		if r.Holds(id) {
			return false
		}
	}
	return true
}

// On returns the shard's replica on a node, or nil.
func (s *Shard) On(node base.NodeID) *Replica {
	for i := range s.Replicas {
		if s.Replicas[i].Node == node {
			return &s.Replicas[i]
		}
	}
	return nil
}

// Unchanged is a part for Join that requires the record to be still as it is here.
func (s *Shard) Unchanged() broadcast.Txn {
	return broadcast.Txn{Conditions: []broadcast.Condition{broadcast.IfRevision(idKey(kindShard, uint64(s.ID)), s.Revision)}}
}
