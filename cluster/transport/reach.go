package transport

import "github.com/keelstate/keelstate/internal/base"

// Reachable says of each node that this one has tried to call, or is connected with, whether a connection with it
// carries traffic now. Members call each other every few seconds, and a connection ends at once when the peer's process
// does, or after three ping intervals of silence. A process that belongs to no cluster does not count as its node.
func (t *Transport) Reachable() map[base.NodeID]bool {
	reachable := map[base.NodeID]bool{}
	for _, p := range t.allPeers() {
		if p.call.tried() {
			reachable[p.node] = false
		}
	}
	for _, c := range t.openConns() {
		if !c.limited && c.silence() <= 3*t.opts.PingInterval {
			reachable[c.peer.Node] = true
		}
	}
	return reachable
}

// tried says whether a dial of the lane has ended.
func (l *clientLane) tried() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.conn != nil || l.mu.err != nil
}
