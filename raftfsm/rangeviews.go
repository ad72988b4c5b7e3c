package raftfsm

import (
	"slices"
	"sync/atomic"

	"github.com/keelstate/keelstate/keygroup"
)

// rangeViews counts the open views of a store that show one range of key groups.
type rangeViews struct {
	keygroup.Range
	open atomic.Int64
}

// countView adds a view of a range. The caller holds Machine.mu.
func (ref *storeRef) countView(r keygroup.Range) *rangeViews {
	i := slices.IndexFunc(ref.ranges, func(v *rangeViews) bool { return v.Range == r })
	if i < 0 {
		ref.ranges = slices.DeleteFunc(ref.ranges, func(v *rangeViews) bool { return v.open.Load() == 0 })
		i = len(ref.ranges)
		ref.ranges = append(ref.ranges, &rangeViews{Range: r})
	}
	ref.ranges[i].open.Add(1)
	return ref.ranges[i]
}

// ViewedBeyond reports whether an open view of the store shows key groups outside r, as one from before a split
// does. No compaction can remove their keys until it is closed.
func (m *Machine) ViewedBeyond(r keygroup.Range) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.ref != nil && slices.ContainsFunc(m.mu.ref.ranges, func(v *rangeViews) bool {
		return v.open.Load() > 0 && !r.ContainsRange(v.Range)
	})
}
