package addrbook

import (
	"maps"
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

// Recorded returns the address in a node's record, or "" if no record is known.
type Recorded func(base.NodeID) string

// Hear notes what an accepted peer says about its own address and those of nodes that moved.
func (b *Book) Hear(from base.NodeID, addr string, moved map[base.NodeID]string, recorded Recorded) {
	relayed := map[base.NodeID]heardAddress{}
	for node, addr := range moved {
		if corrects := recorded(node); corrects != "" {
			relayed[node] = heardAddress{addr, corrects}
		}
	}
	own := heardAddress{addr, recorded(from)}
	h := &b.heard
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.direct == nil {
		h.direct, h.relayed = map[base.NodeID]heardAddress{}, map[base.NodeID]heardAddress{}
	}
	h.direct[from] = own
	maps.Copy(h.relayed, relayed)
}

// Heard returns where a node has moved from its recorded address, according to itself and to
// others, or "".
func (b *Book) Heard(node base.NodeID, recorded string) (direct, relayed string) {
	current := func(heard heardAddress) string {
		if heard.corrects != recorded || heard.addr == recorded {
			return ""
		}
		return heard.addr
	}
	h := &b.heard
	h.mu.Lock()
	defer h.mu.Unlock()
	return current(h.direct[node]), current(h.relayed[node])
}

// Moved returns the addresses to relay. Two nodes that have moved find each other by them.
func (b *Book) Moved(recorded Recorded) map[base.NodeID]string {
	moved := map[base.NodeID]string{}
	for node := range b.All() {
		if addr, _ := b.Heard(node, recorded(node)); addr != "" {
			moved[node] = addr
		}
	}
	return moved
}
