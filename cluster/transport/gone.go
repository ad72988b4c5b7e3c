package transport

import (
	"context"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
)

func (t *Transport) connectedLocked(node base.NodeID) bool {
	for c := range t.mu.conns {
		if c.peer.Node == node {
			return true
		}
	}
	return false
}

// checkGone runs when the last connection with a node has closed. If a new one cannot be
// made, the node's process has most likely ended, and the groups are told.
func (t *Transport) checkGone(node base.NodeID) {
	if _, err := t.peer(node).urgent.get(t.ctx); err == nil {
		return
	}
	t.mu.Lock()
	gone, groups := !t.mu.closed && !t.connectedLocked(node), slices.Collect(maps.Values(t.mu.groups))
	t.mu.Unlock()
	for _, g := range groups {
		if gone && g.opts.PeerGone != nil {
			g.opts.PeerGone(node)
		}
	}
}

// ForgetLeader makes a follower of that term drop its leader, so that it grants pre-votes
// before its own timeout. The leader's next message undoes it. To raft it is a heartbeat from
// nobody, queued behind the appends that have arrived.
func (g *Group) ForgetLeader(ctx context.Context, term uint64) error {
	if g.quiet() {
		return g.silenced()
	}
	return g.tellRaft(ctx, &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: term}, false)
}
