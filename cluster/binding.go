package cluster

import (
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/internal/base"
)

// Which data directory a node's name stands for, and what becomes of one that was replaced
// or removed (docs/rescale-protocols.md).

// ownsName reports whether the view means this data directory by the node's name. A new
// directory replays metadata that lists the replicas of its predecessor.
func (n *Node) ownsName(v *meta.View) bool {
	rec := v.Node(n.opts.NodeID)
	return rec != nil && rec.Binding == n.Identity().Binding
}

// recordOf is a node's record as far as this node knows it, or nil.
func (n *Node) recordOf(node base.NodeID) *meta.Node {
	v, err := n.metaView()
	if err != nil {
		return nil
	}
	return v.Node(node)
}

// followMembers keeps the peers' addresses and acts on removals.
func (n *Node) followMembers(v *meta.View) {
	peers := map[base.NodeID]string{}
	var gone []base.NodeID
	for _, rec := range v.Nodes() {
		if rec.State == meta.NodeRemoved {
			gone = append(gone, rec.ID)
		} else if rec.ID != n.opts.NodeID && rec.RaftAddr != "" {
			peers[rec.ID] = rec.RaftAddr
		}
	}
	if err := n.addresses.Learn(peers, gone...); err != nil {
		n.logger.Warn("keeping peer addresses", "error", err)
	}
	if len(gone) > 0 {
		n.transport.DropSuperseded()
	}
	if slices.Contains(gone, n.opts.NodeID) {
		n.noteRemoved()
	}
}

// strangers are the members that gossip knows and this node's metadata does not. They may
// be all that is left of the cluster it remembers.
func (n *Node) strangers() (out []base.NodeID) {
	if n.opts.Gossip == nil {
		return nil
	}
	for _, m := range n.opts.Gossip.Members() {
		if v, err := n.metaView(); err == nil && v.Cluster() != nil && !m.Unbound && m.Node != n.opts.NodeID && v.Node(m.Node) == nil {
			out = append(out, m.Node)
		}
	}
	return out
}

// Removed reports whether the node has learned that it was removed from its cluster. It
// then serves nothing and dials nobody.
func (n *Node) Removed() bool { return n.removed.Load() }

// noteRemoved does not exit: a supervisor would restart the process for ever.
func (n *Node) noteRemoved() {
	if n.removed.Swap(true) {
		return
	}
	n.logger.Warn("the node stops serving", "reason", witness.WhyRemoved(n.opts.NodeID))
	n.transport.Mute(true)
	if err := n.changeIdentity(func(id *Identity) { id.Removed = true }); err != nil {
		n.logger.Warn("recording the removal in the data directory", "error", err)
	}
	n.poke()
}

// removedError makes clients try another node. keelctl recognizes its field.
func (n *Node) removedError() error {
	return &base.Error{Cause: base.ErrShuttingDown, Field: "removed node " + string(n.opts.NodeID), Ordinal: -1,
		Hint: witness.WhyRemoved(n.opts.NodeID)}
}
