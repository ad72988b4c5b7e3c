package statemodel

import (
	"bytes"
	"slices"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// join is a nested-loop join, as docs/formats/join.md describes it. It takes all records out of a map and puts them
// back afterwards. It models small joins only: one page of rows, none of the limits, and no foreign entry in a side.
type join struct {
	sides    [2][]*record
	page     []byte
	sequence uint64
}

type record struct {
	joinfmt.Record
	arrival          joinfmt.Arrival
	hashed           bool
	version, written uint64
}

func sideOf(r joinfmt.Record) int { return int(r.Flags & joinfmt.Right) }

func (m *Model) join(c *cell, d *state.Declaration, mu *state.Mutation, st state.Stamp) error {
	pageKey := joinfmt.PageKey(mu.Value, 0)
	if _, repeated := c.entries[string(pageKey)]; repeated {
		return nil
	}
	j, hashed := &join{sequence: st.Sequence}, mu.Op == state.OpJoinHashed
	j.takeFrom(c)
	inputs := make([]joinfmt.Record, len(mu.Elements))
	for i, e := range mu.Elements {
		inputs[i], _ = joinfmt.ParseRecord(e) // the mutation is valid
	}
	if hashed {
		j.index(inputs)
	}
	for i, in := range inputs {
		written := m.writtenAt(d, mu)
		if d.TTL.EventTime && written != 0 && in.Timestamp != 0 {
			written = in.Timestamp
		}
		if !in.Has(joinfmt.Retract) {
			r := &record{Record: joinfmt.Record{Flags: in.Flags &^ joinfmt.Padded, Value: in.Value},
				arrival: joinfmt.ArrivalOf(st.Sequence, i), hashed: hashed, version: st.Sequence, written: written}
			if j.probe(r); written == 0 || written > m.times[d.ID].expired {
				j.sides[sideOf(in)] = append(j.sides[sideOf(in)], r)
			}
		} else if !j.retract(in) {
			if hashed && in.Has(joinfmt.MustMatch) {
				return base.ErrNotFound
			}
			continue
		}
		for _, partner := range j.sides[1-sideOf(in)] {
			if mu.Refreshes && d.TTL.RefreshOnRead && partner.written != 0 {
				partner.written = max(partner.written, written, m.times[d.ID].now)
			}
		}
	}
	j.putInto(c, pageKey)
	return nil
}

func (j *join) takeFrom(c *cell) {
	for _, e := range c.sorted() {
		arrival, isRecord := joinfmt.ParseRecordKey(e.UserKey)
		if r, err := joinfmt.ParseRecord(e.Value); isRecord && err == nil {
			j.sides[sideOf(r)] = append(j.sides[sideOf(r)], &record{Record: r, arrival: arrival, version: e.Version,
				hashed: !bytes.Equal(e.UserKey, r.PlainKey(arrival)), written: c.entryWritten[string(e.UserKey)]})
			delete(c.entries, string(e.UserKey))
		}
	}
}

func (j *join) putInto(c *cell, pageKey []byte) {
	put := func(key, value []byte, version, written uint64) {
		mu := &state.Mutation{Op: state.OpMapPut, Entries: []state.Entry{{UserKey: key, Value: value}}}
		c.applyEntries(mu, state.Stamp{Sequence: version}, written)
	}
	put(pageKey, j.page, j.sequence, 0)
	for _, r := range slices.Concat(j.sides[:]...) {
		key := r.PlainKey(r.arrival)
		if r.hashed {
			key = r.HashedKey(r.arrival)
		}
		put(key, r.Append(nil), r.version, r.written)
	}
}

// index orders the sides by arrival, and gives hashed keys to the records that the search for the retractions passes.
func (j *join) index(inputs []joinfmt.Record) {
	for side, records := range j.sides {
		slices.SortFunc(records, func(a, b *record) int { return a.arrival.Compare(b.arrival) })
		var sought []string
		for _, in := range inputs {
			if in.Has(joinfmt.Retract) && sideOf(in) == side {
				sought = append(sought, string(in.Value))
			}
		}
		for _, r := range records {
			if i := slices.Index(sought, string(r.Value)); i >= 0 && !r.hashed {
				sought = slices.Delete(sought, i, i+1)
			} else if len(sought) > 0 {
				r.hashed = true
			}
		}
	}
}

func (j *join) probe(r *record) {
	partners := j.sides[1-sideOf(r.Record)]
	for _, partner := range partners {
		j.pad(partner, false)
		j.row(r, partner.Value, false)
	}
	j.pad(r, len(partners) == 0)
}

// retract removes the first equal record, and reports whether there was one.
func (j *join) retract(in joinfmt.Record) bool {
	side := sideOf(in)
	i := slices.IndexFunc(j.sides[side], func(r *record) bool { return bytes.Equal(r.Value, in.Value) })
	if i < 0 {
		return false
	}
	r := j.sides[side][i]
	j.sides[side] = slices.Delete(j.sides[side], i, i+1)
	j.pad(r, false)
	for _, partner := range j.sides[1-side] {
		j.row(r, partner.Value, true)
		j.pad(partner, len(j.sides[side]) == 0)
	}
	return true
}

// pad sees to it that an outer record has a row without a partner exactly if it is alone.
func (j *join) pad(r *record, alone bool) {
	if r.Has(joinfmt.Outer) && r.Has(joinfmt.Padded) != alone {
		r.Flags, r.version = r.Flags^joinfmt.Padded, j.sequence
		j.row(r, nil, !alone)
	}
}

func (j *join) row(r *record, partner []byte, retract bool) {
	pair := [2][]byte{partner, partner}
	pair[sideOf(r.Record)] = r.Value
	j.page = joinfmt.AppendRow(j.page, pair[0], pair[1], retract)
}
