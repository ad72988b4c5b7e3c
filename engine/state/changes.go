package state

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
)

// What a mutation shows in a change feed. It follows from the mutation and from values that
// have not expired, never from the deletions in the batch, so it is the same on every replica.

// ApplyWatched is Apply for a state with a feed. It calls emit with each change, which is valid
// during the call. After an error of emit, the caller must roll tx back.
func (l Layout) ApplyWatched(tx *engine.Txn, d *Declaration, m *Mutation, st Stamp, emit func(feed.Change) error) error {
	if m.Op.IsJoin() {
		return refuse(base.ErrUnsupported, "op", "the state of a join cannot have a change feed; switch it off, and write the join's rows to a state that has one")
	}
	before := tx.Batch().Len()
	if err := l.Apply(tx, d, m, st); err != nil {
		return err
	}
	w := watched{l: l, tx: tx, d: d, m: m, emit: emit, expires: d.expires(d.Expiry.Timestamp(&d.TTL, st.ClockMs, m.Timestamp))}
	switch m.Op {
	case OpClear:
		return w.send(feed.Change{Op: feed.Clear}, m.Namespace)
	case OpListAdd, OpListUpdate:
		return w.elements()
	case OpMapPut, OpMapRemove:
		return w.entries()
	case OpMapRemoveRange:
		r := removedRange(m)
		return w.send(feed.Change{Op: feed.RemoveRange, UserKey: r.Lower, Upper: r.Upper}, m.Namespace)
	case OpListDropFirst, OpListKeepLast:
		return w.send(feed.Change{Op: feed.DropFirst + feed.Op(m.Op-OpListDropFirst), Count: uint64(binary.BigEndian.Uint32(m.Value)),
			Expires: d.expires(d.Horizon(st.ClockMs))}, m.Namespace)
	case OpValuePut, OpAdd, OpMergeAccumulator, OpMergeNamespaces:
		if d.Kind == KindValue {
			return w.send(feed.Change{Op: feed.Set, Value: m.Value, Expires: w.expires}, m.Namespace)
		}
		if tx.Batch().Len() > before {
			return w.folded(st.Sequence)
		}
	}
	return nil
}

// expires converts the timestamp of a value to feed.Change.Expires.
func (d *Declaration) expires(timestamp uint64) uint64 {
	switch {
	case timestamp == 0 || d.TTL.Ms == 0:
		return 0
	case d.TTL.EventTime: // the timestamp is the time plus 1 already
		return timestamp + d.TTL.Ms
	}
	return timestamp + d.TTL.Ms + 1
}

// showLate corrects the expiry of a value that was written into a period that a shorter TTL had
// expired before. The state hides such a value at once, although the present TTL would keep it.
// It gets its event time, which the watermark has passed.
func (d *Declaration) showLate(c *feed.Change, clockMs uint64) {
	if !d.TTL.EventTime || c.Op != feed.Set && c.Op != feed.Append && c.Op != feed.Put {
		return
	}
	// The TTL is the one that the change was made under, because it cannot change during a feed.
	if c.Expires > max(d.Expiry.EventTime(&d.TTL, clockMs), d.TTL.Ms) && c.Expires-d.TTL.Ms <= d.Expiry.Floor {
		c.Expires -= d.TTL.Ms
	}
}

// watched is a mutation that was just applied.
type watched struct {
	l       Layout
	tx      *engine.Txn
	d       *Declaration
	m       *Mutation
	emit    func(feed.Change) error
	expires uint64
}

func (w *watched) send(c feed.Change, ns Namespace) error {
	if c.Key = w.m.Key; ns.Set {
		if c.Namespace = ns.Bytes; c.Namespace == nil {
			c.Namespace = []byte{}
		}
	}
	return w.emit(c)
}

func (w *watched) elements() (err error) {
	if w.m.Op == OpListUpdate {
		err = w.send(feed.Change{Op: feed.Clear}, w.m.Namespace)
	}
	for i := 0; i < len(w.m.Elements) && err == nil; i++ {
		err = w.send(feed.Change{Op: feed.Append, Value: w.m.Elements[i], Expires: w.expires}, w.m.Namespace)
	}
	return err
}

func (w *watched) entries() (err error) {
	for i := 0; i < len(w.m.Entries) && err == nil; i++ {
		e := &w.m.Entries[i]
		c := feed.Change{Op: feed.Remove, UserKey: e.UserKey}
		if w.m.Op == OpMapPut {
			c.Op, c.Value, c.Null, c.Expires = feed.Put, e.Value, e.Null, w.expires
		}
		err = w.send(c, w.m.Namespace)
	}
	return err
}

// folded reads back what an add or a merge has written.
func (w *watched) folded(sequence uint64) error {
	for _, source := range w.m.Sources {
		if err := w.send(feed.Change{Op: feed.Clear}, source); err != nil {
			return err
		}
	}
	cell := w.l.cell(w.m.Group, w.m.Key, w.m.Namespace)
	if w.d.Kind == KindList {
		return w.appended(cell[:len(cell):len(cell)], sequence)
	}
	raw, _, err := w.tx.Get(w.d.ID, cell)
	if err != nil {
		return err
	}
	result, err := answerPoint(w.d, &Query{Kind: QueryGet}, raw)
	if err != nil && !errors.Is(err, base.ErrOutOfRange) {
		return err
	}
	return w.send(feed.Change{Op: feed.Set, Value: result.Value, Null: err != nil, Expires: w.d.expires(engine.Timestamp(raw))}, w.m.Namespace)
}

func (w *watched) appended(cell []byte, sequence uint64) error {
	it := w.tx.Scan(w.d.ID, appendElement(cell, sequence, 0), prefixEnd(cell), engine.ScanOptions{})
	defer it.Close()
	for it.Next() {
		s, err := parseStored(w.d, it.Value())
		if err == nil {
			err = w.send(feed.Change{Op: feed.Append, Value: s.payload, Expires: w.d.expires(s.timestamp)}, w.m.Namespace)
		}
		if err != nil {
			return err
		}
	}
	if err := it.Err(); err != nil {
		return fmt.Errorf("reading a merged list of state %d: %w", w.d.ID, err)
	}
	return nil
}
