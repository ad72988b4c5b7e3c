package cluster

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// childPatience is for how many election timeouts the new shard of a split may be
// starting before it makes its node unready.
const childPatience = 120

// unreadyReplica returns why one of the node's voters is not ready, or "" if all are.
func (n *Node) unreadyReplica(v *meta.View, exceptArriving bool) string {
	for _, rec := range v.Shards() {
		self := rec.On(n.opts.NodeID)
		if self == nil || self.Role == meta.RoleLearner { // a learner is moving in or out
			continue
		}
		if exceptArriving && n.arriving(v, rec) {
			continue
		}
		r := n.localReplica(rec)
		if r == nil {
			return fmt.Sprintf("replica of %s is not started yet", rec.ID)
		}
		if r.generation < self.Generation {
			return fmt.Sprintf("replica of %s is being replaced", rec.ID)
		}
		if why := r.ready(); why != "" {
			return why
		}
	}
	return ""
}

func (n *Node) localReplica(rec *meta.Shard) *replica {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.replicas[rec.ID]
}

// arriving reports whether a split or move is bringing the shard to this running node,
// which already has its data. Nothing that it relies on survives a restart, so a
// restarted node waits for all of its shards.
func (n *Node) arriving(v *meta.View, rec *meta.Shard) bool {
	self := rec.On(n.opts.NodeID)
	if self == nil {
		return false
	}
	r := n.localReplica(rec)
	if r != nil {
		if r.generation != self.Generation || r.lag.level.Load() || r.Damaged() || r.Raft == nil || r.Raft.State() == raft.Shutdown {
			return false
		}
		if r.movedIn { // it is promoted only once its leader has seen it catch up
			return true
		}
	}
	if rec.Origin == nil || self.Generation != 1 {
		return false
	}
	// In this order: the parent notes the split before its epoch changes.
	if r == nil && n.aboutToSplit(v, rec.Origin) {
		return true
	}
	at, noted := n.splitOff.Load(rec.ID)
	return noted && time.Since(at.(time.Time)) < childPatience*n.opts.ElectionTimeout
}

// aboutToSplit reports whether the metadata has announced a split that the local parent,
// which is otherwise up to date, has yet to apply.
func (n *Node) aboutToSplit(v *meta.View, origin *meta.ShardOrigin) bool {
	rec := v.Shard(origin.Parent)
	if rec == nil {
		return false
	}
	arriving := n.arriving(v, rec) // from an earlier split or move
	parent, err := n.replicaOf(rec.ID)
	if err != nil {
		return arriving
	}
	return (arriving || parent.lag.level.Load()) && parent.machine.Header().Epoch < origin.Epoch
}

// noteSplit starts the child's childPatience, unless the parent is catching up after a
// restart. The split may then be old, and the child far behind.
func (r *replica) noteSplit(child base.GroupID) {
	if _, isChild := r.node.splitOff.Load(r.ID); isChild || r.movedIn || r.lag.level.Load() {
		r.node.splitOff.LoadOrStore(child, time.Now())
	}
}
