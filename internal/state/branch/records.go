package branch

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	recordVersion = 1
	// plannedVersion is that of a tree with a round.
	plannedVersion = 2
	// codec is the codec version in every value header.
	codec = 1
)

// Holder is an open branch or a mark.
type Holder struct {
	ID        string
	IsMark    bool
	Label     string
	CreatedMs uint64
	// Writes counts the rows that the branch has put or deleted, up to the mark.
	Writes uint64
	// Session and Incarnation own a branch. They are 0 in a mark.
	Session, Incarnation uint64

	tree uint64
	// changed estimates the bytes that were replaced along the whole path.
	changed uint64
	path    path
}

// Changed estimates the bytes that were written along the holder's path.
func (h *Holder) Changed() uint64 { return h.changed }

// Ancestry is the number of spans that the holder's path has.
func (h *Holder) Ancestry() int { return len(h.path) }

func (h *Holder) descendsFrom(o *Holder) bool { return h.path.sees(o.path.newest()) }

func (h *Holder) append(dst []byte) []byte {
	dst = appendNumbers(append(dst, recordVersion), h.tree, h.CreatedMs, h.Writes, h.changed, h.Session, h.Incarnation, uint64(len(h.path)))
	for _, s := range h.path {
		dst = appendNumbers(dst, s.first, s.last.branch, uint64(s.last.step))
	}
	return appendText(dst, h.Label)
}

func (r *reader) version() version {
	branch, step := r.number(), r.number()
	if step > math.MaxUint32 {
		r.fail()
	}
	return version{branch, uint32(step)}
}

// openRecord checks the header of a stored record, and that its version is at most newest.
func openRecord(value []byte, newest byte) (r *reader, version byte, err error) {
	_, b, err := engine.ParseHeader(value)
	switch {
	case err != nil:
		return nil, 0, err
	case len(b) == 0:
		return nil, 0, errRecord
	case b[0] < recordVersion || b[0] > newest:
		return nil, 0, fmt.Errorf("reading version %d of a record of branched state: %w", b[0], base.ErrFormatVersion)
	}
	return &reader{b: b[1:]}, b[0], nil
}

var errRecord = fmt.Errorf("reading a record of branched state: %w", base.ErrCorrupt)

// parseHolder reads a record; suffix is its engine key after the partition's name.
func parseHolder(suffix, value []byte) (*Holder, error) {
	r, _, err := openRecord(value, recordVersion)
	if err != nil {
		return nil, err
	}
	if len(suffix) < 3 || suffix[0] != tagBranch && suffix[0] != tagMark || suffix[len(suffix)-1] != 0 {
		return nil, errRecord
	}
	h := &Holder{ID: string(suffix[1 : len(suffix)-1]), IsMark: suffix[0] == tagMark,
		tree: r.number(), CreatedMs: r.number(), Writes: r.number(), changed: r.number(), Session: r.number(), Incarnation: r.number()}
	h.path = make(path, r.count())
	var before uint64
	for i := range h.path {
		s := span{first: r.number(), last: r.version()}
		if s.first <= before || s.last.branch < s.first {
			return nil, errRecord
		}
		h.path[i], before = s, s.last.branch
	}
	if h.Label = r.text(); !r.whole() || len(h.path) == 0 || h.tree == 0 {
		return nil, errRecord
	}
	return h, nil
}

// tree is the rows of a branch that was opened empty and of all its descendants, and the
// progress of their collection.
type tree struct {
	number uint64
	// last is what the newest finished sweep found, and sweptMs when it ended.
	last    tally
	sweptMs uint64
	// garbage estimates the bytes that became collectable since the newest sweep began,
	// and opens counts the branches that were opened since then.
	garbage, opens uint64
	sweep          *sweep // nil between sweeps
	// round tells the sweeps apart, so that a plan applies only to its own. It is 0 until a
	// leader first plans one.
	round uint64
	// unmarked says that a branch may read older rows that no mark reads, so that its writes leave
	// garbage at once. Only a tree with a round has it.
	unmarked bool
}

// tally counts the rows of a sweep.
type tally struct{ keptRows, keptBytes, freedBytes uint64 }

type sweep struct {
	// garbage and opens are the tree's from when the sweep began.
	garbage, opens uint64
	found          tally
	next           string // the engine key to continue at, without the tree's prefix
	gaps           []gap  // have no rows once the sweep has ended
}

func (t tally) append(dst []byte) []byte {
	return appendNumbers(dst, t.keptRows, t.keptBytes, t.freedBytes)
}

func (r *reader) tally() tally { return tally{r.number(), r.number(), r.number()} }

func (s *sweep) append(dst []byte) []byte {
	dst = appendText(s.found.append(appendNumbers(dst, s.garbage, s.opens)), s.next)
	dst = appendNumbers(dst, uint64(len(s.gaps)))
	for _, g := range s.gaps {
		dst = appendNumbers(dst, g.after.branch, uint64(g.after.step), g.before)
	}
	return dst
}

func (r *reader) sweep() *sweep {
	s := &sweep{garbage: r.number(), opens: r.number(), found: r.tally(), next: r.text()}
	for range r.count() {
		s.gaps = append(s.gaps, gap{after: r.version(), before: r.number()})
	}
	return s
}

func (t *tree) append(dst []byte) []byte {
	if t.round == 0 {
		dst = append(dst, recordVersion)
	} else {
		dst = appendFlag(appendNumbers(append(dst, plannedVersion), t.round), t.unmarked)
	}
	dst = appendNumbers(t.last.append(dst), t.sweptMs, t.garbage, t.opens)
	if t.sweep == nil {
		return dst
	}
	return t.sweep.append(dst)
}

func parseTree(suffix, value []byte) (*tree, error) {
	r, version, err := openRecord(value, plannedVersion)
	if err != nil {
		return nil, err
	}
	if len(suffix) != 1+8 {
		return nil, errRecord
	}
	t := &tree{number: binary.BigEndian.Uint64(suffix[1:])}
	if version == plannedVersion {
		if t.round, t.unmarked = r.number(), r.flag(); t.round == 0 {
			return nil, errRecord
		}
	}
	t.last, t.sweptMs, t.garbage, t.opens = r.tally(), r.number(), r.number(), r.number()
	if len(r.b) > 0 {
		t.sweep = r.sweep()
	}
	if !r.whole() {
		return nil, errRecord
	}
	return t, nil
}

// suffix returns what follows the partition's name in the engine key of a record.
func (p Partition) suffix(key []byte) []byte { return key[len(p.Group)+1+len(p.Name):] }

// holder returns nil if there is none.
func (p Partition) holder(r engine.Reader, mark bool, id string) (*Holder, error) {
	key := p.holderKey(mark, id)
	value, ok, err := r.Get(p.Family, key)
	if err != nil || !ok {
		return nil, err
	}
	return parseHolder(p.suffix(key), value)
}

// holders returns those of one tree, and how many the whole partition has.
func (p Partition) holders(r engine.Reader, tree uint64) (holders []*Holder, all int, err error) {
	it := r.Scan(p.Family, p.recordKey(tagBranch, 0), p.recordKey(tagMark+1, 0), engine.ScanOptions{})
	defer it.Close()
	for ; it.Next(); all++ {
		h, err := parseHolder(p.suffix(it.Key()), it.Value())
		if err != nil {
			return nil, 0, err
		}
		if h.tree == tree {
			holders = append(holders, h)
		}
	}
	return holders, all, it.Err()
}

// tree returns nil if there is none.
func (p Partition) tree(r engine.Reader, number uint64) (*tree, error) {
	key := p.treeKey(number)
	value, ok, err := r.Get(p.Family, key)
	if err != nil || !ok {
		return nil, err
	}
	return parseTree(p.suffix(key), value)
}

func (p Partition) treeOf(r engine.Reader, h *Holder) (*tree, error) {
	t, err := p.tree(r, h.tree)
	if err == nil && t == nil {
		err = fmt.Errorf("the tree of %q is missing: %w", h.ID, base.ErrCorrupt)
	}
	return t, err
}
