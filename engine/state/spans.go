package state

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// A job's spans follow the record of their first key group, each in the namespace of its partition
// (docs/formats/ownership.md).

const (
	cursorSpans = 'P'
	stampBytes  = 8
)

// SpanValue is the Value of OpSpan, which replaces the span that has a stamp, or with 0 creates one.
func SpanValue(follows uint64, span []byte) []byte {
	return append(binary.BigEndian.AppendUint64(make([]byte, 0, stampBytes+len(span)), follows), span...)
}

// CreatesSpan reports whether the mutation adds a row to a job.
func (m *Mutation) CreatesSpan() bool {
	return m.Op == OpSpan && len(m.Value) >= stampBytes && binary.BigEndian.Uint64(m.Value) == 0
}

func (l Layout) spanOf(m *Mutation) (owner.Span, error) {
	s, err := owner.ParseSpan(m.Value[min(stampBytes, len(m.Value)):])
	if err != nil || s.Lo != uint32(m.Group) {
		return s, base.Invalid("value", "give a span that begins at key_group, as in docs/formats/ownership.md")
	}
	return s, s.Validate(l.M)
}

func parseSpan(d *Declaration, raw []byte) (owner.Span, error) {
	s, err := parseStored(d, raw)
	if err != nil {
		return owner.Span{}, err
	}
	return owner.ParseSpan(s.payload)
}

func (l Layout) applySpan(tx *engine.Txn, d *Declaration, m *Mutation, st Stamp) error {
	s, err := l.spanOf(m)
	if err != nil {
		return err
	}
	key := l.cell(m.Group, nil, Namespace{Set: true, Bytes: []byte(s.Partition)})
	var old owner.Span
	raw, found, err := tx.Get(d.ID, key)
	if found && err == nil {
		old, err = parseSpan(d, raw)
	}
	switch {
	case err != nil:
		return err
	case old.Stamp != binary.BigEndian.Uint64(m.Value):
		return refuse(base.ErrFenced, "version", fmt.Sprintf(
			"the position in partition %.100q has changed, and its worker is %.100q", s.Partition, old.Label))
	case s.Stamp == 0:
		tx.Delete(d.ID, key)
	default:
		s.CommittedMs = st.ClockMs
		tx.Put(d.ID, key, s.Append(appendValue(nil, d, st, 0, nil)))
	}
	return nil
}

// EachSpan calls f for the spans that a job stores in some key groups.
func (l Layout) EachSpan(r engine.Reader, d *Declaration, groups keygroup.Range, f func(owner.Span)) error {
	lo, hi := l.GroupBounds(groups)
	return l.eachSpan(r, d, lo, hi, func(s owner.Span, _ []byte) bool { f(s); return true })
}

func (l Layout) eachSpan(r engine.Reader, d *Declaration, lo, hi []byte, f func(s owner.Span, key []byte) bool) error {
	it := r.Scan(d.ID, lo, hi, engine.ScanOptions{})
	defer it.Close()
	for ofRecord := len(l.GroupKey(0)); it.Next(); {
		if len(it.Key()) == ofRecord {
			continue
		}
		if s, err := parseSpan(d, it.Value()); err != nil || !f(s, it.Key()) {
			return err
		}
	}
	return it.Err()
}

func (l Layout) readSpans(r engine.Reader, d *Declaration, q *Query, page *budget, a *Answer) error {
	lo, hi, err := l.resumeGroups(q, cursorSpans, a.Groups.Groups)
	if err != nil {
		return err
	}
	return l.eachSpan(r, d, lo, hi, func(s owner.Span, key []byte) bool {
		encoded := s.Append(nil)
		if !page.take(len(encoded)) {
			return pauseGroups(a, cursorSpans, keygroup.Group(s.Lo), key)
		}
		a.Elements = append(a.Elements, encoded)
		return true
	})
}

// pauseGroups ends a page before a row. The answer then covers only the key groups below the row's.
func pauseGroups(a *Answer, tag byte, g keygroup.Group, key []byte) (more bool) {
	a.Next, a.Groups.Groups.Hi = append([]byte{cursorVersion, tag}, key...), g
	return false
}

// resumeGroups returns the bounds of the rows from the one at which pauseGroups has ended a page.
func (l Layout) resumeGroups(q *Query, tag byte, groups keygroup.Range) (lo, hi []byte, _ error) {
	if lo, hi = l.GroupBounds(groups); len(q.Cursor) == 0 {
		return lo, hi, nil
	}
	place, err := cutCursor(q.Cursor, tag)
	if err == nil && !bytes.HasPrefix(place, l.keyPrefix(nil, groups.Lo, nil)) {
		err = badCursor()
	}
	return place, hi, err
}
