package branch

import (
	"fmt"
	"math"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// Row is a key and its value.
type Row struct {
	Key, Value []byte
	// Absent deletes the key in a write, and says that it has no value in an answer.
	Absent bool
}

// Stamp is what the log gives to a call.
type Stamp struct {
	// Sequence is above that of every earlier call in the key group.
	Sequence, ClockMs    uint64
	Session, Incarnation uint64
}

// change is one call that is being applied.
type change struct {
	Partition
	tx *engine.Txn
	st Stamp
}

// Apply carries out a call that ParseCall has returned. After an error the caller rolls tx back.
func (p Partition) Apply(tx *engine.Txn, c *Call, rows []Row, st Stamp) error {
	x := &change{p, tx, st}
	switch c.Action {
	case Open:
		return x.open(c)
	case Write:
		return x.write(c, rows)
	case Mark:
		return x.mark(c)
	case Copy:
		return x.copy(c)
	case Sweep, Collect:
		t, err := p.tree(tx, c.Number)
		if err != nil || t == nil {
			return err
		}
		if c.Action == Collect {
			return x.followPlan(t, c.Plan)
		}
		return x.sweepAndSave(t, c.Budget)
	}
	return x.remove(c)
}

func refusal(cause error, field, format string, args ...any) error {
	return &base.Error{Cause: cause, Field: field, Ordinal: -1, Hint: fmt.Sprintf(format, args...)}
}

// find returns a mark, or a branch that is open in the incarnation (BR5).
func (p Partition) find(r engine.Reader, mark bool, id string, incarnation uint64) (*Holder, error) {
	h, err := p.holder(r, mark, id)
	switch {
	case err != nil:
		return nil, err
	case h == nil && mark:
		return nil, refusal(base.ErrNotFound, "branch.mark",
			"the partition has no mark %q: it was released, or a rollback, restore or recovery of the cluster took it away; use a mark from keelctl mark list", id)
	case h == nil:
		return nil, refusal(base.ErrNotFound, "branch.branch",
			"the partition has no open branch %q: it was closed, its session ended, or the cluster was rolled back, restored or recovered; open a new branch from a mark", id)
	case !mark && h.Incarnation != incarnation:
		return nil, refusal(base.ErrNotFound, "branch.branch",
			"a rollback, restore or recovery of the cluster has closed branch %q; open a new branch from a mark", id)
	}
	return h, nil
}

// owned returns a branch of the call's session.
func (x *change) owned(id string) (*Holder, error) {
	h, err := x.find(x.tx, false, id, x.st.Incarnation)
	if err == nil && h.Session != x.st.Session {
		return nil, x.notOwner(h)
	}
	return h, err
}

func (x *change) notOwner(h *Holder) error {
	return refusal(base.ErrConflict, "branch.branch", "branch %q belongs to session %d, not %d; open a branch of your own from a mark", h.ID, h.Session, x.st.Session)
}

func (x *change) header(dst []byte, flags byte) []byte {
	return engine.AppendHeader(dst, engine.Header{Flags: flags, Codec: codec, Sequence: x.st.Sequence})
}

func (x *change) saveHolder(h *Holder) {
	x.tx.Put(x.Family, x.holderKey(h.IsMark, h.ID), h.append(x.header(make([]byte, 0, 128), 0)))
}

func (x *change) saveTree(t *tree) {
	x.tx.Put(x.Family, x.treeKey(t.number), t.append(x.header(make([]byte, 0, 64), 0)))
}

// add saves a new holder, if its id is free and the partition has room.
func (x *change) add(h *Holder, field string) error {
	switch old, err := x.holder(x.tx, h.IsMark, h.ID); {
	case err != nil:
		return err
	case old != nil:
		return refusal(base.ErrConflict, field, "the partition already has %q; use a new id", h.ID)
	}
	switch _, all, err := x.holders(x.tx, 0); {
	case err != nil:
		return err
	case all >= MaxHolders:
		return refusal(base.ErrTooLarge, field, "the partition has %d marks and open branches, which is the limit; see keelctl mark list and keelctl mark release", all)
	}
	x.saveHolder(h)
	return nil
}

func (x *change) open(c *Call) error {
	if x.st.Session == 0 {
		return base.Invalid("session", "a branch belongs to a session; send the request in one")
	}
	number := x.st.Sequence
	h := &Holder{ID: c.Branch, Label: c.Label, CreatedMs: x.st.ClockMs, Session: x.st.Session, Incarnation: x.st.Incarnation, tree: number}
	t := &tree{number: number}
	if c.Mark != "" {
		from, err := x.find(x.tx, true, c.Mark, 0)
		if err != nil {
			return err
		}
		if t, err = x.treeOf(x.tx, from); err != nil {
			return err
		}
		h.tree, h.changed, h.path = from.tree, from.changed, from.path
		t.opens++
	}
	h.path = append(h.path, span{number, version{branch: number}})
	x.saveTree(t)
	return x.add(h, "branch.branch")
}

func (x *change) write(c *Call, rows []Row) error {
	h, err := x.owned(c.Branch)
	if err != nil {
		return err
	}
	t, err := x.treeOf(x.tx, h)
	if err != nil {
		return err
	}
	space, at := x.rows(h.tree), h.path.newest()
	var key, value []byte
	var written, garbage uint64
	for _, r := range rows {
		var flags byte
		if r.Absent {
			flags = engine.FlagNull
		}
		key = appendVersion(space.appendKey(key[:0], r.Key), at)
		value = append(x.header(value[:0], flags), r.Value...)
		x.tx.Put(x.Family, key, value)
		size := uint64(len(key) + len(value))
		written += size
		if r.Absent { // what it hides is not read, so take that for an average row
			size = max(size, t.last.keptBytes/max(t.last.keptRows, 1))
		}
		if r.Absent || t.unmarked {
			garbage += size
		}
		h.changed += size
	}
	h.Writes += uint64(len(rows))
	x.saveHolder(h)
	t.garbage += garbage
	if t.overdue() {
		return x.sweepAndSave(t, writersShare*written)
	}
	if garbage > 0 {
		x.saveTree(t)
	}
	return nil
}

func (x *change) mark(c *Call) error {
	h, err := x.owned(c.Branch)
	if err != nil {
		return err
	}
	if h.Writes != c.Number {
		return refusal(base.ErrPrecondition, "branch.writes",
			"branch %q has had %d writes, not %d, so one was refused or miscounted; open a new branch from the last mark", h.ID, h.Writes, c.Number)
	}
	last := &h.path[len(h.path)-1].last
	if last.step == math.MaxUint32 {
		return refusal(base.ErrOutOfRange, "branch.branch", "branch %q has had too many marks; open a new branch from the last one", h.ID)
	}
	m := &Holder{ID: c.Mark, IsMark: true, Label: c.Label, CreatedMs: x.st.ClockMs, Writes: h.Writes, tree: h.tree, changed: h.changed, path: h.path}
	if err := x.add(m, "branch.mark"); err != nil {
		return err
	}
	last.step++
	x.saveHolder(h)
	return x.noteMarked(h)
}

// noteMarked stops counting writes as garbage when the tree's only branch has a new mark.
func (x *change) noteMarked(h *Holder) error {
	t, err := x.treeOf(x.tx, h)
	if err != nil || !t.unmarked {
		return err
	}
	holders, _, err := x.holders(x.tx, t.number)
	if err == nil && !slices.ContainsFunc(holders, func(o *Holder) bool { return !o.IsMark && o.ID != h.ID }) {
		t.unmarked = false
		x.saveTree(t)
	}
	return err
}

// copy gives the new mark the path of its origin, so that releasing either leaves no garbage.
func (x *change) copy(c *Call) error {
	m, err := x.find(x.tx, true, c.Branch, 0)
	if err != nil {
		return err
	}
	m.ID, m.Label, m.CreatedMs = c.Mark, c.Label, x.st.ClockMs
	return x.add(m, "branch.mark")
}

// remove is Release, Close and Expire.
func (x *change) remove(c *Call) error {
	h, err := x.holder(x.tx, c.Action == Release, c.Branch+c.Mark)
	switch {
	case err != nil || h == nil:
		return err
	case c.Action == Expire && h.path.newest().branch != c.Number: // the id was used again
		return nil
	case c.Action == Close && h.Incarnation == x.st.Incarnation && h.Session != x.st.Session:
		return x.notOwner(h)
	}
	x.tx.Delete(x.Family, x.holderKey(h.IsMark, h.ID))
	others, _, err := x.holders(x.tx, h.tree)
	if err != nil {
		return err
	}
	if len(others) == 0 {
		return x.dropTree(h.tree)
	}
	t, err := x.treeOf(x.tx, h)
	if err != nil {
		return err
	}
	t.garbage += readOnlyBy(h, others)
	t.unmarked = t.unmarked || t.round > 0 && wasNewestMark(h, others)
	x.saveTree(t)
	return nil
}

// wasNewestMark reports whether a branch descends from h, with no mark between the two.
func wasNewestMark(h *Holder, others []*Holder) bool {
	return slices.ContainsFunc(others, func(b *Holder) bool {
		between := func(m *Holder) bool { return m.IsMark && m.descendsFrom(h) && b.descendsFrom(m) }
		return !b.IsMark && b.descendsFrom(h) && !slices.ContainsFunc(others, between)
	})
}

// readOnlyBy estimates the bytes that no other holder reads: what was replaced between h and
// its nearest ancestor or descendant. It is 0 only if there are none.
func readOnlyBy(h *Holder, others []*Holder) uint64 {
	least := h.changed
	for _, o := range others {
		switch {
		case o.descendsFrom(h):
			least = min(least, o.changed-h.changed)
		case h.descendsFrom(o):
			least = min(least, h.changed-o.changed)
		}
	}
	return least
}

// fewRows is up to how many rows a tree is dropped row by row. Many small range deletions
// would slow down every later seek.
const fewRows = 128

func (x *change) dropTree(number uint64) error {
	x.tx.Delete(x.Family, x.treeKey(number))
	space := x.rows(number)
	it := x.tx.Scan(x.Family, space, space.end(), engine.ScanOptions{KeysOnly: true, Limit: fewRows + 1})
	defer it.Close()
	var keys [][]byte
	for it.Next() {
		keys = append(keys, slices.Clone(it.Key()))
	}
	if len(keys) > fewRows {
		x.tx.DeleteRange(x.Family, space, space.end())
		return it.Err()
	}
	for _, key := range keys {
		x.tx.Delete(x.Family, key)
	}
	return it.Err()
}
