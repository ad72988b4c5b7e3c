package branch

import (
	"bytes"
	"slices"

	"github.com/keelstate/keelstate/engine"
)

// Frozen: every replica must sweep the same rows.
const (
	// A tree with less garbage is never overdue.
	overdueBytes = 1 << 20
	// writersShare is how many bytes a write to an overdue tree sweeps per byte of its own.
	// So garbage stays bounded however fast clients write.
	writersShare = 4
	// holderCost is what a row counts towards a budget for each holder, besides its bytes.
	holderCost = 4
)

// debt is the garbage that no finished sweep has dealt with.
func (t *tree) debt() uint64 {
	if t.sweep != nil {
		return t.garbage + t.sweep.garbage
	}
	return t.garbage
}

// growing says that the last sweep found little. The estimate of garbage takes new keys for
// replaced ones, so such a tree is not swept again until it has doubled. Frozen, as overdue is.
func (t *tree) growing() bool { return t.last.freedBytes < t.last.keptBytes/16 }

func (t *tree) overdue() bool {
	share := t.last.keptBytes / 2
	if t.growing() {
		share = t.last.keptBytes
	}
	if t.round > 0 { // a leader that plans needs time, and costs less than the writers of all replicas
		share *= 2
	}
	return t.debt() >= max(overdueBytes, share)
}

// sweepAndSave continues the tree's sweep or begins one. It decides at least one key.
func (x *change) sweepAndSave(t *tree, budget uint64) error {
	holders, _, err := x.holders(x.tx, t.number)
	if err != nil {
		return err
	}
	s := t.nextSweep(holders)
	var spent uint64
	ended, err := x.sweepRows(x.tx, t.number, holders, s, func(key []byte, rows []stored) bool {
		for _, r := range rows {
			if spent += r.cost(holders); r.reader == nil {
				x.tx.Delete(x.Family, appendVersion(key, r.version))
			}
		}
		return spent < budget
	})
	if err == nil {
		x.advance(t, holders, s, ended)
	}
	return err
}

// nextSweep returns the running sweep, or a new one.
func (t *tree) nextSweep(holders []*Holder) *sweep {
	if t.sweep != nil {
		return t.sweep
	}
	return &sweep{garbage: t.garbage, opens: t.opens, gaps: unseenGaps(holders)}
}

// advance saves how far the tree's sweep has come.
func (x *change) advance(t *tree, holders []*Holder, s *sweep, ended bool) {
	if t.sweep == nil {
		t.garbage -= min(t.garbage, s.garbage)
		t.opens -= min(t.opens, s.opens)
	}
	if t.sweep = s; ended {
		x.shorten(holders, s.gaps)
		t.last, t.sweptMs, t.sweep = s.found, x.st.ClockMs, nil
		if t.round > 0 {
			t.round++
		}
	}
	x.saveTree(t)
}

func (x *change) shorten(holders []*Holder, gaps []gap) {
	empty := make(map[gap]bool, len(gaps))
	for _, g := range gaps {
		empty[g] = true
	}
	for _, h := range holders {
		if short := h.path.bridging(empty); len(short) < len(h.path) {
			h.path = short
			x.saveHolder(h)
		}
	}
}

// stored is one row of a key.
type stored struct {
	version
	size    uint64
	deleted bool
	reader  *Holder // one that reads the row; nil if it is garbage
}

// cost is what the row counts towards a budget.
func (r stored) cost(holders []*Holder) uint64 { return r.size + holderCost*uint64(len(holders)) }

// sweepRows moves s over the keys of a tree, and gives the decided rows of each to visit, until
// that wants no more.
func (p Partition) sweepRows(r engine.Reader, tree uint64, holders []*Holder, s *sweep,
	visit func(key []byte, rows []stored) (more bool)) (ended bool, err error) {
	space := p.rows(tree)
	it := r.Scan(p.Family, append(slices.Clone(space), s.next...), space.end(), engine.ScanOptions{Once: true})
	defer it.Close()
	var key []byte
	var rows []stored
	for it.Next() {
		prefix, v, err := space.cut(it.Key())
		if err != nil {
			return false, err
		}
		if !bytes.Equal(prefix, key) {
			if len(rows) > 0 && !visit(key, decide(rows, holders, &s.found)) {
				s.next = string(prefix[len(space):])
				return false, nil
			}
			key, rows = append(key[:0], prefix...), rows[:0]
		}
		header, _, err := engine.ParseHeader(it.Value())
		if err != nil {
			return false, err
		}
		size := uint64(len(it.Key()) + len(it.Value()))
		rows = append(rows, stored{version: v, size: size, deleted: header.Flags&engine.FlagNull != 0})
	}
	if err := it.Err(); err != nil {
		return false, err
	}
	visit(key, decide(rows, holders, &s.found))
	return true, nil
}

// decide judges all rows of one key, newest first. It keeps those that a holder reads, and a
// deletion only while it hides a kept row (BR3).
func decide(rows []stored, holders []*Holder, found *tally) []stored {
	for _, h := range holders {
		if i := slices.IndexFunc(rows, func(r stored) bool { return h.path.sees(r.version) }); i >= 0 {
			rows[i].reader = h
		}
	}
	for i := len(rows) - 1; i >= 0; i-- {
		r := &rows[i]
		hides := func(old stored) bool { return old.reader != nil && r.reader.path.sees(old.version) }
		if r.reader != nil && (!r.deleted || slices.ContainsFunc(rows[i+1:], hides)) {
			found.keptRows++
			found.keptBytes += r.size
			continue
		}
		r.reader = nil
		found.freedBytes += r.size
	}
	return rows
}
