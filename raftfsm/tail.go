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

	mu      sync.Mutex
	batches []tailBatch
	bytes   int
	broken  error
}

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

// TailBytes is what the machine's Tail holds.
func (m *Machine) TailBytes() int64 {
	t := m.tail.Load()
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.broken != nil {
		return 0
	}
	return int64(t.bytes)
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
		t.broken, t.batches = fmt.Errorf("the copy no longer follows the shard: %s: %w", why, base.ErrNotReady), nil
	}
}

// add is called after b was written and before its header is published.
func (t *Tail) add(index uint64, decls declarations, b *engine.Batch) {
	next := tailBatch{index: index, decls: decls}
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
	switch t.bytes += len(next.data.Bytes()); {
	case err != nil:
		t.failLocked(err.Error())
	case t.bytes > t.machine.opts.MaxTailBytes:
		t.failLocked(fmt.Sprintf("more than %d MiB were written meanwhile; merge at a quieter time, or raise --memory", t.machine.opts.MaxTailBytes>>20))
	case t.broken == nil && next.data.Len() > 0:
		t.batches = append(t.batches, next)
	}
}

// drain writes the batches after an index to store and returns their size. A nil Tail is
// that of a shard that does not change.
func (t *Tail) drain(store engine.Store, after uint64) (int, error) {
	if t == nil {
		return 0, nil
	}
	t.mu.Lock()
	batches, size, err := t.batches, t.bytes, t.broken
	t.batches, t.bytes = nil, 0
	t.mu.Unlock()
	families := store.Families()
	for i := 0; i < len(batches) && err == nil; i++ {
		if b := &batches[i]; b.index > after {
			err = b.write(store, families)
		}
	}
	if err != nil {
		t.fail(err.Error())
	}
	return size, err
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
