package gaps

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine"
)

// maxJournalBytes ends a journal.
const maxJournalBytes = 1 << 20

// Store is what an Index reads. Its iterators should implement Skipper.
type Store interface {
	engine.Reader
	NewView() (engine.View, error)
}

// Index reads a store around its gaps. Every batch for the store must go through Write.
type Index struct {
	Store
	published atomic.Pointer[published]

	mu      sync.Mutex
	gaps    *set
	journal *journal
}

// published is immutable.
type published struct {
	gaps *tree
	// begun counts the batches that were begun, and done those that have ended.
	begun, done uint64
}

// journal lists the keys that were written from one batch on. It is kept only after a scan
// was overtaken by a write, so that the next one can publish what it finds (GP3).
type journal struct {
	from  uint64
	keys  []written
	bytes int
}

type written struct {
	batch uint64
	place place
}

// New returns an index without gaps.
func New(s Store) *Index {
	x := &Index{Store: s, gaps: newSet()}
	x.published.Store(&published{})
	return x
}

// Write announces a batch and calls write with it.
func (x *Index) Write(b *engine.Batch, write func(*engine.Batch) error) error {
	hasRanges := x.begin(b)
	err := write(b)
	x.mu.Lock()
	defer x.mu.Unlock()
	if hasRanges && err == nil {
		x.addRanges(b)
	}
	x.publish(0, 1)
	return err
}

// Replace calls change, which may add any keys to the store.
func (x *Index) Replace(change func() error) error {
	forget := func(begun, done uint64) {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.gaps, x.journal = newSet(), nil
		x.gaps.changed = true
		x.publish(begun, done)
	}
	forget(1, 0)
	defer forget(0, 1)
	return change()
}

// begin cuts the keys of b out of the gaps (GP1).
func (x *Index) begin(b *engine.Batch) (hasRanges bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	number := x.published.Load().begun + 1
	family, affected := engine.MetaFamily, x.gaps.hasAny(engine.MetaFamily)
	_ = b.Each(func(kind engine.OpKind, f engine.FamilyID, key, _ []byte) error { // the store refuses a malformed one
		hasRanges = hasRanges || kind == engine.OpDeleteRange
		if kind == engine.OpDelete || kind == engine.OpDeleteRange {
			return nil
		}
		if f != family {
			family, affected = f, x.gaps.hasAny(f)
		}
		if affected {
			x.gaps.cut(at(f, key))
		}
		if j := x.journal; j != nil {
			j.keys = append(j.keys, written{number, at(f, key).clone()})
			if j.bytes += len(key) + 40; j.bytes > maxJournalBytes {
				x.journal = nil
			}
		}
		return nil
	})
	x.publish(1, 0)
	return hasRanges
}

// addRanges makes gaps of the range deletions of a batch that was written.
func (x *Index) addRanges(b *engine.Batch) {
	_ = b.Each(func(kind engine.OpKind, f engine.FamilyID, key, end []byte) error { // the store has parsed it
		switch kind {
		case engine.OpDeleteRange:
			x.gaps.add(gap{lo: at(f, key).clone(), hi: at(f, end).clone(), head: true, tail: true})
		case engine.OpPut, engine.OpMerge:
			x.gaps.cut(at(f, key))
		case engine.OpDelete:
		}
		return nil
	})
}

// learn publishes a gap of a view that has seen at least so many batches.
func (x *Index) learn(g gap, seen uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	begun := x.published.Load().begun
	if seen < begun && x.journal == nil {
		x.journal = &journal{from: begun + 1}
	}
	if seen < begun && seen+1 < x.journal.from {
		return
	}
	x.gaps.add(g)
	if seen < begun {
		missed, _ := slices.BinarySearchFunc(x.journal.keys, seen, func(w written, seen uint64) int {
			if w.batch <= seen {
				return -1
			}
			return 1
		})
		for _, w := range x.journal.keys[missed:] {
			if w.place.before(g.hi) && !w.place.before(g.lo) {
				x.gaps.cut(w.place)
			}
		}
	}
	x.publish(0, 0)
}

// publish shows readers the gaps, and adds to the counts of batches. The caller holds x.mu.
func (x *Index) publish(begun, done uint64) {
	p := *x.published.Load()
	p.begun, p.done = p.begun+begun, p.done+done
	if x.gaps.changed {
		x.gaps.shrink()
		p.gaps, x.gaps.changed = x.gaps.tree.Copy(), false
	}
	x.published.Store(&p)
}
