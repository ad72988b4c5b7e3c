package gaps

import (
	"bytes"
	"cmp"

	"github.com/tidwall/btree"

	"github.com/keelstate/keelstate/engine"
)

const (
	// maxBytes bounds the gaps of one store, of which each takes gapOverhead beside its keys.
	maxBytes    = 256 << 10
	gapOverhead = 128
	// maxCuts is how often a gap's inner pieces survive a cut. Each piece costs a scan one
	// more seek, and a range that is being filled has few deleted rows between its keys.
	maxCuts = 5
)

// place is a key of a family. The end of a family is the start of the next.
type place struct {
	family uint64
	key    []byte
}

func at(f engine.FamilyID, key []byte) place { return place{uint64(f), key} }

// upTo is the place of an upper bound, where nil means the end.
func upTo(f engine.FamilyID, hi []byte) place {
	if hi == nil {
		return place{family: uint64(f) + 1}
	}
	return at(f, hi)
}

func (p place) before(q place) bool {
	return cmp.Or(cmp.Compare(p.family, q.family), bytes.Compare(p.key, q.key)) < 0
}

func (p place) clone() place { return place{p.family, bytes.Clone(p.key)} }

// next is the place right after p.
func (p place) next() place {
	return place{p.family, append(p.key[:len(p.key):len(p.key)], 0)}
}

// gap is the empty range [lo, hi).
type gap struct {
	lo, hi place
	// head and tail say that a scan began at lo or ended at hi. Jumping there costs no seek.
	head, tail bool
	cuts       int
	found      uint64 // orders gaps by age
}

func (g *gap) bytes() int { return gapOverhead + len(g.lo.key) + len(g.hi.key) }

// tree holds disjoint gaps, ordered by their ends.
type tree = btree.BTreeG[gap]

// firstAfter returns the first gap that ends after p.
func firstAfter(t *tree, p place) (g gap, ok bool) {
	if t != nil {
		t.Ascend(gap{hi: p}, func(next gap) bool {
			g, ok = next, p.before(next.hi)
			return !ok
		})
	}
	return g, ok
}

// set is the writable form of a store's gaps.
type set struct {
	tree    *tree
	bytes   int
	added   uint64
	changed bool
}

func newSet() *set {
	byEnd := func(a, b gap) bool { return a.hi.before(b.hi) }
	return &set{tree: btree.NewBTreeGOptions(byEnd, btree.Options{Degree: 8, NoLocks: true})}
}

func (s *set) insert(g gap) {
	s.tree.Set(g)
	s.bytes, s.changed = s.bytes+g.bytes(), true
}

func (s *set) remove(g gap) {
	s.tree.Delete(g)
	s.bytes, s.changed = s.bytes-g.bytes(), true
}

// add unites g with the gaps that it overlaps.
func (s *set) add(g gap) {
	if !g.lo.before(g.hi) {
		return
	}
	for old, ok := firstAfter(s.tree, g.lo); ok && old.lo.before(g.hi); old, ok = firstAfter(s.tree, g.lo) {
		s.remove(old)
		if old.lo.before(g.lo) {
			g.lo, g.head = old.lo, old.head
		}
		if g.hi.before(old.hi) {
			g.hi, g.tail = old.hi, old.tail
		}
	}
	s.added++
	g.found = s.added
	s.insert(g)
}

// cut takes a key out of the gap that has it.
func (s *set) cut(p place) {
	g, ok := firstAfter(s.tree, p)
	if !ok || p.before(g.lo) {
		return
	}
	s.remove(g)
	g.cuts++
	left, right := g, g
	right.lo, right.head = p.next(), false
	left.hi, left.tail = place{p.family, right.lo.key[:len(p.key)]}, false
	for _, piece := range [...]gap{left, right} {
		if piece.lo.before(piece.hi) && (piece.head || piece.tail || piece.cuts <= maxCuts) {
			s.insert(piece)
		}
	}
}

// hasAny reports whether a family has a gap.
func (s *set) hasAny(f engine.FamilyID) bool {
	g, ok := firstAfter(s.tree, at(f, nil))
	return ok && g.lo.family == uint64(f)
}

// shrink forgets gaps until the rest fit, each time the oldest of a sample.
func (s *set) shrink() {
	const sample, stride = 4, 7919
	for s.bytes > maxBytes {
		var oldest gap
		for i := range uint64(sample) {
			g, _ := s.tree.GetAt(int((s.added*sample + i) * stride % uint64(s.tree.Len())))
			if i == 0 || g.found < oldest.found {
				oldest = g
			}
		}
		s.remove(oldest)
	}
}
