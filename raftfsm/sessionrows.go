package raftfsm

import (
	"bytes"
	"maps"
	"slices"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// sessionRows are the rows of one session, with disjoint ascending ranges.
type sessionRows []*session

// replace sets the rows of a session. A row's range is its key and never changes.
func (t *sessionTable) replace(id base.SessionID, rows sessionRows) {
	old := t.byID[id]
	for _, s := range old {
		if !slices.Contains(rows, s) {
			s.gone = true
			t.removed = append(t.removed, s)
		}
	}
	for _, s := range rows {
		if !slices.Contains(old, s) {
			t.touch(s)
		}
	}
	if len(rows) == 0 {
		delete(t.byID, id)
		return
	}
	t.byID[id] = rows
}

// clip cuts every row to rng, the shard's range after a split. It also joins equal
// neighbours, so that an idle session does not grow with each split and merge.
func (t *sessionTable) clip(rng keygroup.Range) {
	for _, id := range slices.Sorted(maps.Keys(t.byID)) {
		var rows sessionRows
		for _, s := range t.byID[id] {
			cut := *s
			cut.rng, cut.dirty = keygroup.Range{Lo: max(s.rng.Lo, rng.Lo), Hi: min(s.rng.Hi, rng.Hi)}, false
			switch n := len(rows); {
			case cut.rng.Lo >= cut.rng.Hi:
			case n > 0 && rows[n-1].rng.Hi == cut.rng.Lo && bytes.Equal(rows[n-1].appendTo(nil), cut.appendTo(nil)):
				rows[n-1].rng.Hi = cut.rng.Hi
			default:
				rows = append(rows, &cut)
			}
		}
		t.replace(id, rows)
	}
}

// filled returns the rows with an empty one for each gap that they leave in shard.
func (rows sessionRows) filled(shard keygroup.Range) sessionRows {
	var out sessionRows
	next := shard.Lo
	fillTo := func(g keygroup.Group) {
		if next < g {
			out = append(out, &session{id: rows[0].id, rng: keygroup.Range{Lo: next, Hi: g}})
		}
	}
	for _, s := range rows {
		fillTo(s.rng.Lo)
		out, next = append(out, s), s.rng.Hi
	}
	fillTo(shard.Hi)
	return out
}

// find returns what all rows together have recorded of a number, nil if nothing.
func (rows sessionRows) find(seq uint64) *record {
	var parts []decided
	for _, s := range rows {
		rec := s.find(seq)
		if rec == nil {
			continue
		}
		for _, d := range rec.parts {
			if !slices.ContainsFunc(parts, func(o decided) bool { return slices.Equal(o.ordinals, d.ordinals) }) {
				parts = append(parts, d)
			}
		}
	}
	if parts == nil {
		return nil
	}
	return &record{seq: seq, parts: parts}
}

// passed says that a number was executed, or that no row would execute it.
func (rows sessionRows) passed(seq uint64) bool {
	return slices.ContainsFunc(rows, func(s *session) bool { return s.find(seq) != nil }) ||
		!slices.ContainsFunc(rows, func(s *session) bool { return seq > s.last && seq >= s.floor })
}

// remembers says that some row would still have its record of a number.
func (rows sessionRows) remembers(seq uint64) bool {
	return slices.ContainsFunc(rows, func(s *session) bool { return seq >= s.floor })
}

// united returns one row with the records of all. It is nil while the floors differ
// or the records exceed the bounds of a row.
func (rows sessionRows) united(shard keygroup.Range) *session {
	all := &session{id: rows[0].id, rng: shard, floor: rows[0].floor}
	var numbers []uint64
	for _, s := range rows {
		if s.floor != all.floor {
			return nil
		}
		all.last = max(all.last, s.last)
		for i := range s.records {
			numbers = append(numbers, s.records[i].seq)
		}
	}
	slices.Sort(numbers)
	if numbers = slices.Compact(numbers); len(numbers) > SessionWindow {
		return nil
	}
	for _, seq := range numbers {
		rec := rows.find(seq)
		rec.size = rec.encodedSize()
		all.records = append(all.records, *rec)
		if all.bytes += rec.size; all.bytes >= SessionBytes {
			return nil
		}
	}
	return all
}
