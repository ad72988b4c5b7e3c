package raftfsm

import (
	"fmt"
	"sync"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// Tail collects what a machine writes to its states, so that a copy of the store can be
// kept current. Start it before the copy is made.
type Tail struct {
	machine *Machine

	// next belongs to the apply goroutine.
	next tailBatch

	mu     sync.Mutex
	queue  tailQueue
	broken error
}

// tailSpillBytes is the most that a Tail with a file keeps in memory. Apply waits while it is written.
const tailSpillBytes = 8 << 20

type tailBatch struct {
	index uint64 // applied with it
	decls declarations
	data  engine.Batch
}

// Follow starts a Tail and ends the one before it. Close it.
func (m *Machine) Follow() *Tail {
	t := &Tail{machine: m}
	m.tail.Swap(t).fail("another copy is being made")
	return t
}

// TailBytes is what the machine's Tail holds in memory.
func (m *Machine) TailBytes() int64 {
	t := m.tail.Load()
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return int64(len(t.queue.memory))
}

// Close stops collecting.
func (t *Tail) Close() {
	t.machine.tail.CompareAndSwap(t, nil)
	t.fail("it was closed")
}

func (t *Tail) fail(why string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failLocked(why)
}

func (t *Tail) failLocked(why string) {
	if t.broken == nil {
		t.broken = fmt.Errorf("the copy no longer follows the shard: %s: %w", why, base.ErrNotReady)
		t.queue.discard()
	}
}

// add is called after b was written and before its header is published.
func (t *Tail) add(index uint64, decls declarations, b *engine.Batch) {
	next := &t.next
	next.index, next.decls = index, decls
	next.data.Reset()
	err := b.Each(func(kind engine.OpKind, f engine.FamilyID, key, value []byte) error {
		switch {
		case decls[f] == nil: // metadata, or dropped later in this batch
		case kind == engine.OpPut:
			next.data.Put(f, key, value)
		case kind == engine.OpDelete:
			next.data.Delete(f, key)
		case kind == engine.OpDeleteRange:
			next.data.DeleteRange(f, key, value)
		default:
			next.data.Merge(f, key, value)
		}
		return nil
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil && t.broken == nil && next.data.Len() > 0 {
		t.queue.push(next)
	}
	switch o := &t.machine.opts; {
	case err != nil:
		t.failLocked(err.Error())
	case o.NewTailFile == nil && len(t.queue.memory) > o.MaxTailBytes:
		t.failLocked(fmt.Sprintf("more than %d MiB were written meanwhile", o.MaxTailBytes>>20))
	case o.NewTailFile != nil && len(t.queue.memory) > min(o.MaxTailBytes, tailSpillBytes):
		if err := t.queue.spill(o.NewTailFile); err != nil {
			t.failLocked(fmt.Sprintf("the writes meanwhile could not be kept on the disk: %v", err))
		}
	}
}

func (t *Tail) err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.broken
}

// drain writes the batches after an index to store and returns their size. A nil Tail is
// that of a shard that does not change.
func (t *Tail) drain(store engine.Store, after uint64) (int, error) {
	if t == nil {
		return 0, nil
	}
	t.mu.Lock()
	queue, err := t.queue, t.broken
	t.queue = tailQueue{}
	t.mu.Unlock()
	defer queue.discard()
	if err != nil {
		return 0, err
	}
	families := store.Families()
	err = queue.each(func(b *tailBatch) error {
		if err := t.err(); err != nil || b.index <= after {
			return err
		}
		return b.write(store, families)
	})
	if err != nil {
		t.fail(err.Error())
	}
	return int(queue.size()), err
}

func (b *tailBatch) write(store engine.Store, families map[engine.FamilyID]engine.FamilyOptions) error {
	for _, id := range sortedIDs(b.decls) {
		if _, ok := families[id]; !ok {
			families[id] = b.decls[id].options
			if err := store.EnsureFamily(id, families[id]); err != nil {
				return err
			}
		}
	}
	return store.Write(&b.data)
}
