package metamorphic

import (
	"bytes"
	"encoding/binary"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/joinfmt"
	"github.com/keelstate/keelstate/keygroup"
)

var (
	foldOps = []state.Op{state.OpAdd, state.OpAdd, state.OpAdd, state.OpMergeNamespaces, state.OpClear,
		state.OpMergeAccumulator}
	timerOps = []state.Op{state.OpTimerSet, state.OpTimerSet, state.OpTimerSet, state.OpTimerDelete,
		state.OpTimerConsume}
	// opsByKind repeats an operation to make it more frequent. Watermarks and acquisitions are drawn elsewhere.
	opsByKind = map[state.Kind][]state.Op{
		state.KindValue: {state.OpValuePut, state.OpValuePut, state.OpValuePut, state.OpClear},
		state.KindList: {state.OpListAdd, state.OpListAdd, state.OpListAdd, state.OpListAdd, state.OpListUpdate,
			state.OpClear, state.OpMergeNamespaces, state.OpListDropFirst, state.OpListKeepLast},
		state.KindMap: {state.OpMapPut, state.OpMapPut, state.OpMapPut, state.OpMapPut, state.OpMapRemove,
			state.OpClear, state.OpMapRemoveRange, state.OpMapRemoveRange},
		state.KindReducing:         foldOps,
		state.KindAggregating:      foldOps,
		state.KindBranched:         {state.OpBranch},
		state.KindJob:              {state.OpSpan, state.OpSpan, state.OpAdvance},
		state.KindEventTimers:      timerOps,
		state.KindProcessingTimers: timerOps,
		state.KindFeed:             {state.OpFeedTrim},
	}
)

// mutation draws an operation, which nearly always fits the state's kind.
func (g *generator) mutation() state.Mutation {
	d, key, group, ns := g.place()
	m := state.Mutation{State: d.ID, Op: pick(g, "op", opsByKind[d.Kind]...), Group: group, Key: key, Namespace: ns}
	if g.theme == Joins && !g.oneIn("no join", 8) {
		m.Op = pick(g, "join", state.OpJoinHashed, state.OpJoinHashed, state.OpJoin)
	}
	if g.theme == Collections && d.Kind == state.KindList && !g.oneIn("not as a queue", 3) {
		m.Op = pick(g, "queue", state.OpListAdd, state.OpListAdd, state.OpListDropFirst)
	}
	if g.disturbed("any op", 20) {
		m.Op = state.Op(1 + g.uniform("op", int(state.OpSpan)))
	}
	if m.Op.OfGroup() {
		m.Key, m.Namespace = nil, state.Namespace{}
	}
	g.operands(d, &m)
	m = g.timed(d, m)
	_ = g.draft.apply(&m) // the request's next mutation builds on this one, unless it is refused
	return m
}

func (g *generator) operands(d *state.Declaration, m *state.Mutation) {
	n := g.uniform("n", 4)
	switch m.Op {
	case state.OpValuePut:
		m.Value = g.value(d.ValueType)
	case state.OpListAdd, state.OpListUpdate, state.OpAdd:
		m.Elements = g.elements(d.ValueType, n)
		if n > 0 && g.disturbed("null element", 15) {
			m.Elements[g.uniform("null", n)] = nil
		}
	case state.OpMapPut:
		m.Entries = g.entries(d.ValueType, n)
	case state.OpMapRemove:
		for range n {
			m.Entries = append(m.Entries, state.Entry{UserKey: g.userKey()})
		}
	case state.OpMergeNamespaces:
		for range n {
			m.Sources = append(m.Sources, g.namespace())
		}
	case state.OpJoin, state.OpJoinHashed:
		g.join(m)
	case state.OpMergeAccumulator:
		m.Value = g.accumulator(d, n+1)
	case state.OpBranch:
		g.branchCall(m)
	case state.OpMapRemoveRange:
		m.Elements = g.keyRange().Elements()
	case state.OpListDropFirst, state.OpListKeepLast:
		m.Value = state.CountValue(uint32(n))
	case state.OpTimerSet, state.OpTimerDelete, state.OpTimerConsume:
		g.timer(m)
	case state.OpFeedTrim:
		g.trim(m)
	case state.OpSpan:
		g.span(m)
	}
	if g.theme == Collections && g.oneIn("long", 32) {
		lengthen(m)
	}
}

// lengthen adds so many elements or entries that the shard removes them as a range, and not one by one.
func lengthen(m *state.Mutation) {
	for i := range byte(135) {
		switch m.Op {
		case state.OpListAdd:
			m.Elements = append(m.Elements, []byte{i})
		case state.OpMapPut:
			m.Entries = append(m.Entries, state.Entry{UserKey: []byte{'t', i}})
		}
	}
}

func (g *generator) elements(t keygroup.Type, n int) (elements [][]byte) {
	for range n {
		elements = append(elements, g.value(t))
	}
	return elements
}

func (g *generator) entries(t keygroup.Type, n int) (entries []state.Entry) {
	for range n {
		e := state.Entry{UserKey: g.userKey(), Null: g.oneIn("null", 3)}
		if !e.Null {
			e.Value = g.value(t)
		}
		entries = append(entries, e)
	}
	return entries
}

// accumulator returns that of n elements, or sometimes bytes that most functions refuse.
func (g *generator) accumulator(d *state.Declaration, n int) []byte {
	if f, err := state.ParseFunction(d.Kind, d.ValueType, d.Function); err == nil && !g.oneIn("malformed", 8) {
		if acc, err := f.Fold(nil, g.elements(d.ValueType, n)); err == nil {
			return acc
		}
	}
	return g.value(keygroup.Bytes)
}

func (g *generator) keyRange() state.KeyRange {
	r := state.KeyRange{Lower: g.userKey(), Upper: g.userKey()}
	if bytes.Compare(r.Lower, r.Upper) > 0 && !g.oneIn("swapped", 8) {
		r.Lower, r.Upper = r.Upper, r.Lower
	}
	if g.oneIn("no end", 4) {
		r.Upper = nil
	}
	return r
}

// join draws records of few values, so that retractions find some, under a ticket that is mostly new.
func (g *generator) join(m *state.Mutation) {
	m.Value = binary.BigEndian.AppendUint64(make([]byte, joinfmt.TicketBytes-8), g.nearly(g.draft.Sequence))
	m.Refreshes = m.Op == state.OpJoinHashed && !g.oneIn("no refresh", 4)
	for range g.uniform("records", 6) {
		// All mixes of Right, Retract and Outer.
		r := joinfmt.Record{Flags: joinfmt.Flags(g.uniform("flags", 8)), Value: []byte(pick(g, "record", "x", "", "y"))}
		if g.oneIn("must match", 16) {
			r.Flags |= joinfmt.MustMatch
		}
		if g.oneIn("own time", 2) {
			r.Timestamp = g.eventTime()
		}
		m.Elements = append(m.Elements, r.Append(nil))
	}
}
