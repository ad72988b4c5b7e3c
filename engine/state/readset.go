package state

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/varint"
)

// A read set names the ranges of one key's rows on which an answer depends, with a digest of the versions that
// they had (docs/formats/read-set.md).

const readSetVersion = 1

type rowRange struct{ lo, hi []byte }

type rowRanges []rowRange

// recorder notes what Get and Scan have looked at.
type recorder struct {
	engine.Reader
	ranges rowRanges
}

func (r *recorder) Get(f engine.FamilyID, key []byte) ([]byte, bool, error) {
	r.ranges = append(r.ranges, rowRange{bytes.Clone(key), after(key)})
	return r.Reader.Get(f, key)
}

func (r *recorder) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) engine.Iterator {
	return &recordedScan{Iterator: r.Reader.Scan(f, lo, hi, o), to: r, options: o,
		rowRange: rowRange{bytes.Clone(lo), bytes.Clone(hi)}}
}

type recordedScan struct {
	engine.Iterator
	rowRange
	to      *recorder
	options engine.ScanOptions
	last    []byte
	rows    int
	ended   bool // at its bound, and not at its limit
}

func (s *recordedScan) Next() bool {
	if !s.Iterator.Next() {
		s.ended = s.options.Limit == 0 || s.rows < s.options.Limit
		return false
	}
	s.last, s.rows = append(s.last[:0], s.Key()...), s.rows+1
	return true
}

func (s *recordedScan) Close() {
	s.Iterator.Close()
	switch {
	case s.ended:
	case s.rows == 0:
		return
	case s.options.Reverse:
		s.lo = s.last
	default:
		s.hi = after(s.last)
	}
	s.to.ranges = append(s.to.ranges, s.rowRange)
}

func (rs rowRanges) joined() (out rowRanges) {
	slices.SortFunc(rs, func(a, b rowRange) int { return bytes.Compare(a.lo, b.lo) })
	for _, r := range rs {
		switch last := len(out) - 1; {
		case bytes.Compare(r.lo, r.hi) >= 0:
		case last < 0 || bytes.Compare(out[last].hi, r.lo) < 0:
			out = append(out, r)
		case bytes.Compare(out[last].hi, r.hi) < 0:
			out[last].hi = r.hi
		}
	}
	return out
}

// encode returns the read set of ranges whose bounds all start with the prefix of a key.
func (rs rowRanges) encode(live engine.Reader, d *Declaration, prefix []byte) ([]byte, error) {
	rs = rs.joined()
	digest, err := rs.digest(live, d)
	b := binary.BigEndian.AppendUint64([]byte{readSetVersion}, digest)
	for _, r := range rs {
		b = varint.AppendBytes(varint.AppendBytes(b, r.lo[len(prefix):]), r.hi[len(prefix):])
	}
	return b, err
}

func (l Layout) parseReadSet(p *Precondition) (rs rowRanges, digest uint64, _ error) {
	const head = 1 + 8
	in := varint.Reader{Rest: p.Bytes[min(head, len(p.Bytes)):]}
	valid := len(p.Bytes) >= head && p.Bytes[0] == readSetVersion && !p.HasUserKey && !p.Namespace.Set
	prefix := l.keyPrefix(nil, p.Group, p.Key)
	for end := prefix; valid && len(in.Rest) > 0; {
		r := rowRange{slices.Concat(prefix, in.Bytes()), slices.Concat(prefix, in.Bytes())}
		valid = bytes.Compare(end, r.lo) < 0 && bytes.Compare(r.lo, r.hi) < 0 && len(rs)*len(prefix) < MaxRequestBytes
		rs, end = append(rs, r), r.hi
	}
	if !valid {
		return nil, 0, base.Invalid("value", "give the read_set of an answer, and no namespace or user key")
	}
	return rs, binary.BigEndian.Uint64(p.Bytes[1:]), nil
}

func (l Layout) checkReadSet(live engine.Reader, d *Declaration, p *Precondition) error {
	rs, want, err := l.parseReadSet(p)
	if err != nil {
		return err
	}
	got, err := rs.digest(live, d)
	if err == nil && got != want {
		return violated("what was read has changed")
	}
	return err
}

func (rs rowRanges) digest(live engine.Reader, d *Declaration) (digest uint64, err error) {
	var row []byte
	for i := 0; i < len(rs) && err == nil; i++ {
		err = rs[i].each(live, d.ID, func(key, value []byte) error {
			s, err := parseStored(d, value)
			row = binary.BigEndian.AppendUint64(append(row[:0], key...), s.version)
			digest = xxh3.HashSeed(row, digest)
			return err
		})
	}
	return digest, err
}

func (r rowRange) each(from engine.Reader, id engine.FamilyID, f func(key, value []byte) error) error {
	if bytes.Equal(r.hi, after(r.lo)) {
		value, found, err := from.Get(id, r.lo)
		if err != nil || !found {
			return err
		}
		return f(r.lo, value)
	}
	it := from.Scan(id, r.lo, r.hi, engine.ScanOptions{})
	defer it.Close()
	for it.Next() {
		if err := f(it.Key(), it.Value()); err != nil {
			return err
		}
	}
	return it.Err()
}
