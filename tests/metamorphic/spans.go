package metamorphic

import (
	"cmp"
	"encoding/binary"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
)

type spanID struct {
	groupID
	partition string
}

func (a spanID) Compare(b spanID) int {
	return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.partition, b.partition))
}

// span creates, replaces or deletes a span, and mostly names the stamp that is stored.
func (g *generator) span(m *state.Mutation) {
	s := owner.Span{Partition: pick(g, "partition", "t-0", "t-1", ""), Lo: uint32(m.Group), Hi: uint32(g.init.M),
		Next: g.draft.Sequence, Watermark: g.stamp, Idle: g.oneIn("idle", 2), Label: pick(g, "label", "", "w1")}
	follows := g.draft.spans[spanID{groupID{m.State, m.Group}, s.Partition}].Stamp
	if !g.oneIn("delete", 5) {
		s.Stamp = follows + 1
	}
	if g.oneIn("wrong stamp", 8) {
		follows = pick(g, "stamp", 0, follows-1, follows+1)
	}
	m.Value = state.SpanValue(follows, s.Append(nil))
}

func (x *draft) replaceSpan(mu *state.Mutation) error {
	s, err := owner.ParseSpan(mu.Value[8:])
	if err != nil {
		return err
	}
	id := spanID{groupID{mu.State, mu.Group}, s.Partition}
	if x.spans[id].Stamp != binary.BigEndian.Uint64(mu.Value) {
		return base.ErrFenced
	}
	s.CommittedMs = x.Clock
	if x.spans[id] = s; s.Stamp == 0 {
		delete(x.spans, id)
	}
	return nil
}

func (r reads) checkSpans(d *state.Declaration) error {
	var got []owner.Span
	var damaged error
	err := r.readGroups(d, state.QuerySpans, state.GroupQuery{}, func(a state.Answer) {
		for _, e := range a.Elements {
			s, err := owner.ParseSpan(e)
			got, damaged = append(got, s), cmp.Or(damaged, err)
		}
	})
	want := sortedValues(r.spans, func(id spanID) bool { return id.state == d.ID })
	return cmp.Or(err, damaged, same("spans", got, want))
}
