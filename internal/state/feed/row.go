package feed

import (
	"fmt"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/varint"
)

// Op is what a change does. The numbers are part of the format, and those of the gRPC API.
type Op uint8

// The operations; ChangeOp in jobs.proto describes them.
const (
	Set Op = iota + 1
	Clear
	Append
	Put
	Remove
	RemoveRange
	DropFirst
	KeepLast
)

const (
	rowVersion = 1

	hasNamespace = 1 << 3
	isNull       = 1 << 4
	hasUpper     = 1 << 5
	hasExpiry    = 1 << 6
	opBits       = hasNamespace - 1

	// ChangeBytes is what a change counts besides its encoding, for the framing of an answer.
	ChangeBytes = 48
	// RowBytes is what a row counts for the retention besides its changes.
	RowBytes = 48
	// MaxRequestBytes bounds the changes of one request, so that a row fits in one answer.
	MaxRequestBytes = 12 << 20
)

// Change is one change of one value, element or entry, or a removal of many.
type Change struct {
	Op  Op
	Key []byte
	// Namespace is nil for the void one, and Upper for a range without an end.
	Namespace, UserKey, Upper, Value []byte
	Null                             bool
	Count                            uint64
	// Expires is a time in ms plus 1, or 0 for none.
	Expires uint64
}

// Row has the changes of one request in one key group.
type Row struct {
	// Total is the size of the key group's rows ever, up to and including this one.
	Total   uint64
	ClockMs uint64
	// Changes are encoded by Change.Append. The floor has none.
	Changes []byte
}

func (o Op) hasUserKey() bool { return o == Put || o == Remove || o == RemoveRange }
func (o Op) hasValue() bool   { return o == Set || o == Append || o == Put }
func (o Op) hasCount() bool   { return o == DropFirst || o == KeepLast }

func bitIf(set bool, bit uint64) uint64 {
	if set {
		return bit
	}
	return 0
}

// Append appends the encoded change.
func (c *Change) Append(dst []byte) []byte {
	head := uint64(c.Op-1) | bitIf(c.Namespace != nil, hasNamespace) | bitIf(c.Null, isNull) | bitIf(c.Upper != nil, hasUpper) | bitIf(c.Expires != 0, hasExpiry)
	dst = varint.AppendBytes(append(dst, byte(head)), c.Key)
	if c.Namespace != nil {
		dst = varint.AppendBytes(dst, c.Namespace)
	}
	if c.Op.hasUserKey() {
		dst = varint.AppendBytes(dst, c.UserKey)
	}
	if c.Upper != nil {
		dst = varint.AppendBytes(dst, c.Upper)
	}
	if c.Op.hasValue() {
		dst = varint.AppendBytes(dst, c.Value)
	}
	if c.Op.hasCount() {
		dst = varint.Append(dst, c.Count)
	}
	if c.Expires != 0 {
		dst = varint.Append(dst, c.Expires)
	}
	return dst
}

// Each calls f for the changes in order. Their bytes alias the row.
func (r *Row) Each(f func(Change)) error {
	for in := (varint.Reader{Rest: r.Changes}); len(in.Rest) > 0; {
		head := in.Number()
		c := Change{Op: Op(head&opBits) + 1, Null: head&isNull != 0, Key: in.Bytes()}
		if head&hasNamespace != 0 {
			c.Namespace = in.Bytes()
		}
		if c.Op.hasUserKey() {
			c.UserKey = in.Bytes()
		}
		if head&hasUpper != 0 {
			c.Upper = in.Bytes()
		}
		if c.Op.hasValue() {
			c.Value = in.Bytes()
		}
		if c.Op.hasCount() {
			c.Count = in.Number()
		}
		if head&hasExpiry != 0 {
			c.Expires = in.Number()
		}
		if in.Failed || head >= hasExpiry<<1 || head&hasExpiry != 0 && c.Expires == 0 {
			return fmt.Errorf("reading a change: %w", base.ErrCorrupt)
		}
		f(c)
	}
	return nil
}

// Append appends the encoded row.
func (r *Row) Append(dst []byte) []byte {
	return append(varint.Append(dst, rowVersion, r.Total, r.ClockMs), r.Changes...)
}

// ParseRow reads what Append has written. The changes alias b and are checked by Each.
func ParseRow(b []byte) (Row, error) {
	in := varint.Reader{Rest: b}
	if v := in.Number(); v != rowVersion && !in.Failed {
		return Row{}, fmt.Errorf("reading changes of version %d: %w", v, base.ErrFormatVersion)
	}
	r := Row{Total: in.Number(), ClockMs: in.Number()}
	if r.Changes = in.Rest; in.Failed {
		return Row{}, fmt.Errorf("reading changes: %w", base.ErrCorrupt)
	}
	return r, nil
}
