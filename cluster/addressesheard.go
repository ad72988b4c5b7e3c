package cluster

import (
	"sync"

	"github.com/keelstate/keelstate/internal/base"
)

// heardAddresses are the Raft addresses that introductions gave for nodes whose record has
// another. A node that has moved cannot correct its record before its peers reach it.
type heardAddresses struct {
	mu sync.Mutex
	// direct came from the node itself, relayed from a peer that it has called.
	direct, relayed map[base.NodeID]heardAddress
}

// heardAddress counts while the node's record still has the address that it corrects.
type heardAddress struct{ addr, corrects string }

func (n *Node) recordedAddr(node base.NodeID) string {
	if rec := n.recordOf(node); rec != nil {
		return rec.RaftAddr
	}
	return ""
}

// hearAddresses notes what an accepted peer says about its own address and those of others.
func (n *Node) hearAddresses(from base.NodeID, in introduction) {
	relayed := map[base.NodeID]heardAddress{}
	for node, addr := range in.Moved {
		if recorded := n.recordedAddr(node); recorded != "" {
			relayed[node] = heardAddress{addr, recorded}
		}
	}
	own := heardAddress{in.Addr, n.recordedAddr(from)}
	h := &n.addresses.heard
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.direct == nil {
		h.direct, h.relayed = map[base.NodeID]heardAddress{}, map[base.NodeID]heardAddress{}
	}
	h.direct[from] = own
	for node, heard := range relayed {
		h.relayed[node] = heard
	}
}

// heardAddr returns where a node has moved according to itself and to others, or "".
func (n *Node) heardAddr(node base.NodeID) (direct, relayed string) {
	recorded := n.recordedAddr(node)
	current := func(heard heardAddress) string {
		if heard.corrects != recorded || heard.addr == recorded {
			return ""
		}
		return heard.addr
	}
	h := &n.addresses.heard
	h.mu.Lock()
	defer h.mu.Unlock()
	return current(h.direct[node]), current(h.relayed[node])
}

// movedPeers are the addresses to relay. Two nodes that have moved find each other by them.
func (n *Node) movedPeers() map[base.NodeID]string {
	moved := map[base.NodeID]string{}
	for node := range n.addresses.all() {
		if addr, _ := n.heardAddr(node); addr != "" {
			moved[node] = addr
		}
	}
	return moved
}
