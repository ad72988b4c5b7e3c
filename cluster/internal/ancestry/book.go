package ancestry

import (
	"context"
	"maps"
	"sync"

	"github.com/keelstate/keelstate/internal/base"
)

// Book is the Record of a running node.
type Book struct {
	save func(Record) error
	// saving holds one token while the disk works; mu is never held then.
	saving chan struct{}

	mu struct {
		sync.Mutex
		saved Record
		// peers may be ahead of saved.Peers: ticks wait for the next write.
		peers map[base.NodeID]History
	}
}

// NewBook starts from r, and writes through save.
func NewBook(r Record, save func(Record) error) *Book {
	b := &Book{save: save, saving: make(chan struct{}, 1)}
	b.mu.saved, b.mu.peers = r, map[base.NodeID]History{}
	maps.Copy(b.mu.peers, r.Peers)
	return b
}

// Saved is the durable record. The caller must not change its map.
func (b *Book) Saved() Record {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.saved
}

// Peers is the newest history seen of each other node.
func (b *Book) Peers() map[base.NodeID]History {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.mu.peers)
}

// Peer is the newest history seen of a node.
func (b *Book) Peer(node base.NodeID) History {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.peers[node]
}

// Observe remembers h if it extends what was seen of the node (AN2), and reports
// whether that makes another boot the node's current one. Sync makes it durable.
func (b *Book) Observe(node base.NodeID, h History) (newBoot bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	seen := b.mu.peers[node]
	if len(h.Boots) == 0 || !h.Extends(seen) {
		return false
	}
	b.mu.peers[node] = h
	return h.Head().ID != seen.Head().ID
}

// Sync returns once the current boot of a node is durable.
func (b *Book) Sync(ctx context.Context, node base.NodeID) error {
	want := b.Peer(node).Head().ID
	missing := func(r *Record) bool { return r.Peers[node].Head().ID != want }
	if saved := b.Saved(); !missing(&saved) {
		return nil
	}
	return b.write(ctx, missing) // another caller may write it meanwhile
}

// Update changes the node's own part of the record, and writes it with all that was
// observed. Saved shows the change only once it is durable (AN1).
func (b *Book) Update(ctx context.Context, change func(*Record)) error {
	return b.write(ctx, func(r *Record) bool { change(r); return true })
}

func (b *Book) write(ctx context.Context, change func(*Record) (needed bool)) error {
	select {
	case b.saving <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-b.saving }()
	next := b.Saved()
	if !change(&next) {
		return nil
	}
	next.Peers = b.Peers()
	if err := b.save(next); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.saved = next
	return nil
}
