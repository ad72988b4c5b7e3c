package state

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// Ranges of a map's user keys, and the ends of a list.

// KeyRange is the user keys from Lower, inclusive, to Upper, exclusive, in the order of their
// bytes. A nil Upper means no end.
type KeyRange struct{ Lower, Upper []byte }

// maxBoundBytes holds the successor of the longest user key.
const maxBoundBytes = MaxUserKeyBytes + 1

// Validate refuses bounds that are too long or swapped.
func (r KeyRange) Validate() error {
	if n := max(len(r.Lower), len(r.Upper)); n > maxBoundBytes {
		return tooLarge("key_range", n, maxBoundBytes)
	}
	if r.Upper != nil && bytes.Compare(r.Lower, r.Upper) > 0 {
		return base.Invalid("key_range", "the lower bound is above the upper one; swap them, also for a read in reverse")
	}
	return nil
}

// WithPrefix returns the part of a valid range whose keys start with prefix.
func (r KeyRange) WithPrefix(prefix []byte) KeyRange {
	if bytes.Compare(prefix, r.Lower) > 0 {
		r.Lower = prefix
	}
	n := len(prefix)
	for n > 0 && prefix[n-1] == 0xFF {
		n--
	}
	if n > 0 {
		if end := prefixEnd(prefix[:n]); r.Upper == nil || bytes.Compare(end, r.Upper) < 0 {
			r.Upper = end
		}
	}
	if r.Upper != nil && bytes.Compare(r.Lower, r.Upper) > 0 {
		r.Upper = r.Lower
	}
	return r
}

// within returns the engine keys of the range. Escaping keeps the order of any bytes.
func (r KeyRange) within(cell []byte) (lo, hi []byte) {
	lo, hi = cell, prefixEnd(cell)
	cell = cell[:len(cell):len(cell)]
	if len(r.Lower) > 0 {
		lo = appendPart(cell, r.Lower)
	}
	if r.Upper != nil {
		hi = appendPart(cell, r.Upper)
	}
	return lo, hi
}

// Elements is the range as OpMapRemoveRange has it.
func (r KeyRange) Elements() [][]byte { return [][]byte{append([]byte{}, r.Lower...), r.Upper} }

func removedRange(m *Mutation) KeyRange { return KeyRange{m.Elements[0], m.Elements[1]} }

// CountValue is the Value of OpListDropFirst and OpListKeepLast.
func CountValue(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func validateRangeQuery(d *Declaration, q *Query) error {
	bounded := len(q.Range.Lower) > 0 || q.Range.Upper != nil
	switch {
	case q.Kind != QueryRange && (bounded || q.Reverse):
		return base.Invalid("key_range", "only a query of a range has bounds and a direction")
	case bounded && d.Kind != KindMap:
		return refuse(fmt.Errorf("%w: a state of kind %s has no user keys", base.ErrWrongKind, d.Kind), "key_range", "read a list without bounds")
	}
	return q.Range.Validate()
}

func validateRemoval(d *Declaration, m *Mutation) error {
	switch {
	case m.Op == OpMapRemoveRange && (len(m.Elements) != 2 || m.Elements[0] == nil):
		return base.Invalid("key_range", "give the range to remove")
	case m.Op == OpMapRemoveRange:
		return removedRange(m).Validate()
	case len(m.Value) != 4:
		return base.Invalid("count", "give a number of elements")
	case binary.BigEndian.Uint32(m.Value) > MaxElements:
		return refuse(base.ErrTooLarge, "count", fmt.Sprintf("at most %d; to drop more take several steps, and to keep more drop the first ones instead", MaxElements))
	case m.Op == OpListDropFirst && d.TTL.ReturnExpired:
		return refuse(base.ErrUnsupported, "op",
			"reads of this list return expired elements, which a write does not count, so it would drop unread ones; use a TTL that hides them")
	}
	return nil
}

// pageBounds returns the engine keys that a page may have.
func (l Layout) pageBounds(d *Declaration, q *Query, cell []byte) (lo, hi []byte, err error) {
	lo, hi = q.Range.within(cell)
	if len(q.Cursor) == 0 {
		return lo, hi, nil
	}
	next, err := l.pageStart(d, q.Cursor, cell)
	if err != nil {
		return nil, nil, err
	}
	if last := next[:len(next)-1]; bytes.Compare(last, lo) < 0 || bytes.Compare(last, hi) >= 0 {
		return nil, nil, badCursor()
	} else if q.Reverse {
		return lo, last, nil
	}
	return next, hi, nil
}

// trimList removes elements from the start of a list. It counts only those that have not
// expired, because replicas differ in which of the others they still have.
func trimList(tx *engine.Txn, d *Declaration, cell []byte, m *Mutation, clockMs uint64) error {
	n, keep, end := int(binary.BigEndian.Uint32(m.Value)), m.Op == OpListKeepLast, prefixEnd(cell)
	if n == 0 && !keep {
		return nil
	}
	if n == 0 {
		return removeBetween(tx, d, cell, end)
	}
	var last []byte
	it := d.Live(tx, clockMs).Scan(d.ID, cell, end, engine.ScanOptions{KeysOnly: true, Limit: n, Reverse: keep})
	defer it.Close()
	for ; it.Next(); n-- {
		last = append(last[:0], it.Key()...)
	}
	switch {
	case it.Err() != nil:
		return fmt.Errorf("trimming a list of state %d: %w", d.ID, it.Err())
	case last == nil || keep && n > 0:
		return nil
	case keep:
		return removeBetween(tx, d, cell, last)
	}
	return removeBetween(tx, d, cell, after(last))
}
