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
	return t.debt() >= max(overdueBytes, share)
}

// sweepAndSave continues the tree's sweep or begins one. It decides at least one key.
func (x *change) sweepAndSave(t *tree, budget uint64) error {
	holders, _, err := x.holders(x.tx, t.number)
	if err != nil {
		return err
	}
	if t.sweep == nil {
		t.sweep = &sweep{garbage: t.garbage, opens: t.opens, gaps: unseenGaps(holders)}
		t.garbage, t.opens = 0, 0
	}
	ended, err := x.sweepRows(t, holders, budget)
	if err != nil {
		return err
	}
	if ended {
		x.shorten(holders, t.sweep.gaps)
		t.last, t.sweptMs, t.sweep = t.sweep.found, x.st.ClockMs, nil
	}
	x.saveTree(t)
	return nil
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

func (x *change) sweepRows(t *tree, holders []*Holder, budget uint64) (ended bool, err error) {
	space := x.rows(t.number)
	it := x.tx.Scan(x.Family, append(slices.Clone(space), t.sweep.next...), space.end(), engine.ScanOptions{Once: true})
	defer it.Close()
	var key []byte
	var rows []stored
	var spent uint64
	for it.Next() {
		prefix, v, err := space.cut(it.Key())
		if err != nil {
			return false, err
		}
		if !bytes.Equal(prefix, key) {
			x.collect(key, rows, holders, &t.sweep.found)
			if len(rows) > 0 && spent >= budget {
				t.sweep.next = string(prefix[len(space):])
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
		spent += size + holderCost*uint64(len(holders))
	}
	if err := it.Err(); err != nil {
		return false, err
	}
	x.collect(key, rows, holders, &t.sweep.found)
	return true, nil
}

// collect decides all rows of one key, newest first. It keeps those that a holder reads, and a
// deletion only while it hides a kept row (BR3).
func (x *change) collect(key []byte, rows []stored, holders []*Holder, found *tally) {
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
		x.tx.Delete(x.Family, appendVersion(key, r.version))
	}
}
