package raftfsm

import (
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
)

// applyMutation applies one mutation. A small join can write much, so the joins of an entry
// share a budget. The first one always fits.
func (m *Machine) applyMutation(mu *state.Mutation, stamp state.Stamp) error {
	d := &m.decls[mu.State].Declaration
	if f := m.feeds.of(mu.State); f != nil {
		return m.applyWatched(f, d, mu, stamp)
	}
	if !mu.Op.IsJoin() {
		return m.layout.Apply(m.tx, d, mu, stamp)
	}
	if m.joined >= joinfmt.MaxEntryBytes {
		return &base.Error{Cause: base.ErrTooLarge, Field: joinfmt.FieldEntry, Ordinal: -1,
			Hint: "the joins that were committed together give too many rows; send the request again with fewer keys"}
	}
	written, err := m.layout.ApplyMeasured(m.tx, d, mu, stamp)
	m.joined += written
	m.counts.joins++
	m.counts.joinRecords += uint64(len(mu.Elements))
	return err
}
