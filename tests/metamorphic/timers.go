package metamorphic

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

type timerID struct {
	cellID
	timeMs uint64
}

func (a timerID) Compare(b timerID) int {
	return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.timeMs, b.timeMs), a.cellID.Compare(b.cellID))
}

func (c content) timersOf(id engine.FamilyID) []state.Timer {
	return sortedValues(c.timers, func(t timerID) bool { return t.state == id })
}

// timer aims at a new timer near the clock, or at one that is set.
func (g *generator) timer(m *state.Mutation) {
	timeMs, version := g.model.Clock+pick[uint64](g, "time", 0, 299, 300, 301, 400)-300, uint64(0)
	if set := g.draft.timersOf(m.State); len(set) > 0 && g.oneIn("other timer", 5) == (m.Op == state.OpTimerSet) {
		t := pick(g, "timer", set...)
		m.Group, m.Key, m.Namespace, timeMs = t.Group, t.Key, t.Namespace, t.TimeMs
		if m.Op == state.OpTimerConsume {
			version = pick(g, "version", t.Version, t.Version, 0, t.Version-1)
		}
	}
	m.Value = state.TimerValue(timeMs, version)
	if m.Op == state.OpTimerSet && g.oneIn("of a partition", 2) {
		m.Value = state.PartitionTimerValue(timeMs, pick[uint32](g, "partition", 1, 2, 4))
	}
}

func (x *draft) applyTimer(d *state.Declaration, mu *state.Mutation) error {
	id, rest := timerID{cellOf(mu), binary.BigEndian.Uint64(mu.Value)}, mu.Value[8:]
	switch t, set := x.timers[id]; mu.Op {
	case state.OpTimerSet:
		t = state.Timer{Group: mu.Group, Key: mu.Key, Namespace: mu.Namespace, TimeMs: id.timeMs, Version: x.Sequence}
		if len(rest) > 0 {
			t.Partition = binary.BigEndian.Uint32(rest)
		}
		x.timers[id] = t
		return nil
	case state.OpTimerConsume:
		early := d.Kind == state.KindProcessingTimers && t.TimeMs > x.Clock
		if !set || early || len(rest) > 0 && binary.BigEndian.Uint64(rest) != t.Version {
			return base.ErrPrecondition
		}
	}
	delete(x.timers, id)
	return nil
}

func (r reads) checkTimers(d *state.Declaration) error {
	var want []state.ScanItem
	for _, t := range r.timersOf(d.ID) {
		value, err := keygroup.Encode(keygroup.Int64, int64(t.TimeMs))
		if err != nil {
			return err
		}
		want = append(want, state.ScanItem{Group: t.Group, Key: t.Key, Namespace: t.Namespace,
			Entry: state.Entry{Value: value, Version: t.Version}})
	}
	got, err := r.scan(d)
	return cmp.Or(err, same("timers", got, want))
}

// checkDueTimers reads those of two partitions in three in pages, and then all at once.
func (r reads) checkDueTimers(d *state.Declaration) error {
	q, now := state.GroupQuery{Share: state.TimerShare{Partitions: []uint32{0, 2}, Of: 3}}, r.Clock
	if d.Kind == state.KindEventTimers {
		now--
		q.WatermarkMs = &now
	}
	due := slices.DeleteFunc(r.timersOf(d.ID), func(t state.Timer) bool { return t.TimeMs > now })
	share := slices.DeleteFunc(slices.Clone(due), func(t state.Timer) bool { return t.Partition%3 == 1 })
	var got []state.Timer
	take := func(a state.Answer) { got = append(got, a.Groups.Timers...) }
	err := r.readGroups(d, state.QuerySweepTimers, q, take)
	if err = cmp.Or(err, same("due timers of a worker", got, share)); err != nil {
		return err
	}
	got, r.limit = nil, state.MaxPageItems
	if err := r.readGroups(d, state.QueryDueTimers, q, take); err != nil {
		return err
	}
	// The order is promised only within a key group.
	slices.SortStableFunc(got, func(a, b state.Timer) int { return cmp.Compare(a.Group, b.Group) })
	return same("due timers", got, due)
}
