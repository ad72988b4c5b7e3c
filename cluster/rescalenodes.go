package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// changeNode is the system leader's part in a node's joining or leaving.
func (n *Node) changeNode(v *meta.View, q rescale.Request) error {
	ctx, cancel := context.WithTimeout(n.ctx, system.ProposeTimeout)
	defer cancel()
	s, id := n.system.Load(), q.Spec.Node
	switch q.Verb {
	case rescale.VerbAdmit:
		peers := map[base.NodeID]string{}
		for _, rec := range v.Nodes() {
			peers[rec.ID] = rec.RaftAddr
		}
		return n.admitOne(ctx, s, meta.FoundingNode{ID: id, RaftAddr: q.Spec.RaftAddr}, peers)
	case rescale.VerbJoined:
		if !s.HasMembers(s.WantedMembers(v)) {
			return fmt.Errorf("node %s is catching up with the system group", id)
		}
		return nil
	}
	voters, _, err := s.Voters()
	if slices.ContainsFunc(voters, func(srv raft.Server) bool { return base.NodeID(srv.Address) == id }) {
		return fmt.Errorf("node %s still votes in the system group", id)
	}
	return err
}
