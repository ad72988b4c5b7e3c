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
	offsetsMagic = "KSO"
	// plainVersion has only offsets. It is written whenever it suffices, because released clients read no other.
	plainVersion, markedVersion = 1, 2

	hasWatermark, isIdle, hasScope = 1, 2, 4
	// maxWatermark is the end of the year 9999.
	maxWatermark = 253_402_300_800_000
)

// Partition is how far a key group has come in one partition of a source.
type Partition struct {
	// Next is the first offset that the key group lacks.
	Next uint64
	// Watermark is in milliseconds since 1970, plus 1. It is 0 before the first one.
	Watermark uint64
	Idle      bool
	Scope     Scope
}

// Partitions is the position that the clients keep, by name. No element is zero.
type Partitions map[string]Partition

// After returns the position of a key group that has all that its owner has read (OW4).
func (ps Partitions) After(read Partitions, group uint32) Partitions {
	out := make(Partitions, max(len(ps), len(read)))
	maps.Copy(out, ps)
	for name, p := range read {
		if old := ps[name]; p.Scope.Admits(group) {
			p.Next, p.Watermark = max(p.Next, old.Next), max(p.Watermark, old.Watermark)
			out[name] = p
		}
	}
	return out
}

// Offsets returns the offsets that are not 0.
func (ps Partitions) Offsets() map[string]uint64 {
	out := make(map[string]uint64, len(ps))
	for name, p := range ps {
		if p.Next != 0 {
			out[name] = p.Next
		}
	}
	return out
}

// Encode returns the position.
func (ps Partitions) Encode() []byte {
	version := uint64(plainVersion)
	for _, p := range ps {
		if p != (Partition{Next: p.Next}) {
			version = markedVersion
		}
	}
	b := varint.Append([]byte(offsetsMagic), version)
	for _, name := range slices.Sorted(maps.Keys(ps)) {
		if b = varint.Append(varint.AppendBytes(b, name), ps[name].Next); version == markedVersion {
			b = ps[name].appendMarks(b)
		}
	}
	return b
}

func (p Partition) appendMarks(b []byte) []byte {
	flags := len(b)
	b = append(b, 0)
	if p.Watermark != 0 {
		b[flags] |= hasWatermark
		b = varint.Append(b, p.Watermark-1)
	}
	if p.Idle {
		b[flags] |= isIdle
	}
	if p.Scope.Declared() {
		b[flags] |= hasScope
		b = varint.Append(b, uint64(p.Scope.Lo), uint64(p.Scope.Hi))
	}
	return b
}

func (p *Partition) readMarks(in *varint.Reader) {
	flags := in.Number()
	if p.Idle = flags&isIdle != 0; flags&hasWatermark != 0 {
		p.Watermark = in.Number() + 1
	}
	if flags&hasScope != 0 {
		p.Scope = Scope{Lo: uint32(in.Number()), Hi: uint32(in.Number())}
	}
}

// ParsePartitions reads what Encode has written. An empty position has no partitions. Other bytes
// are base.ErrInvalid, because a job may store what it likes.
func ParsePartitions(position []byte) (Partitions, error) {
	ps := Partitions{}
	if len(position) == 0 {
		return ps, nil
	}
	rest, ours := bytes.CutPrefix(position, []byte(offsetsMagic))
	in := varint.Reader{Rest: rest}
	version := in.Number()
	if ours && !in.Failed && version != plainVersion && version != markedVersion {
		return nil, fmt.Errorf("reading offsets of version %d: %w", version, base.ErrFormatVersion)
	}
	for ours && !in.Failed && len(in.Rest) > 0 {
		name, p := string(in.Bytes()), Partition{Next: in.Number()}
		if version == markedVersion {
			p.readMarks(&in)
		}
		ps[name] = p
		ours = p != Partition{} && utf8.ValidString(name) && p.Watermark <= maxWatermark && p.Scope.Hi <= MaxGroups
	}
	// Encoding it again checks the order, the flags and the version.
	if !ours || !bytes.Equal(ps.Encode(), position) {
		return nil, base.Invalid("position",
			"the job's stored positions are not offsets; keep setting them as bytes, or use another job name")
	}
	return ps, nil
}
