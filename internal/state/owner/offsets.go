package owner

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/varint"
)

const (
	offsetsMagic   = "KSO"
	offsetsVersion = 1
)

// Offsets is the position that the clients keep: for each partition of a source, the first
// offset that a key group does not have yet. It has no zeros.
type Offsets map[string]uint64

// Merged returns the higher offset of each partition.
func (o Offsets) Merged(other Offsets) Offsets {
	out := make(Offsets, max(len(o), len(other)))
	maps.Copy(out, o)
	for partition, next := range other {
		out[partition] = max(out[partition], next)
	}
	return out
}

// Covers reports whether no offset of other is higher.
func (o Offsets) Covers(other Offsets) bool {
	for partition, next := range other {
		if next > o[partition] {
			return false
		}
	}
	return true
}

// Encode returns the position.
func (o Offsets) Encode() []byte {
	b := varint.Append([]byte(offsetsMagic), offsetsVersion)
	for _, partition := range slices.Sorted(maps.Keys(o)) {
		b = varint.Append(varint.AppendBytes(b, partition), o[partition])
	}
	return b
}

// ParseOffsets reads what Encode has written. An empty position has no offsets. Other bytes
// are base.ErrInvalid, because a job may store what it likes.
func ParseOffsets(position []byte) (Offsets, error) {
	o := Offsets{}
	if len(position) == 0 {
		return o, nil
	}
	rest, ours := bytes.CutPrefix(position, []byte(offsetsMagic))
	in := varint.Reader{Rest: rest}
	if v := in.Number(); ours && !in.Failed && v != offsetsVersion {
		return nil, fmt.Errorf("reading offsets of version %d: %w", v, base.ErrFormatVersion)
	}
	for last := ""; ours && len(in.Rest) > 0; {
		partition, next := string(in.Bytes()), in.Number()
		ours = next != 0 && utf8.ValidString(partition) && (len(o) == 0 || partition > last)
		o[partition], last = next, partition
	}
	if !ours || !in.Done() {
		return nil, base.Invalid("position", "the job's stored positions are not offsets; keep setting them as bytes, or use another job name")
	}
	return o, nil
}
