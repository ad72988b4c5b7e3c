package raftfsm

import (
	"fmt"
	"maps"
	"math"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
)

// keepChangeBytes is the largest buffer that a key group keeps between requests.
const keepChangeBytes = 4 << 10

// feeds collects the changes of a request and writes them as one row per feed and key group.
type feeds struct {
	// bySource is replaced, never changed, because readers use it too.
	bySource atomic.Pointer[map[engine.FamilyID]*feedEnds]
	// The rest is of the request that is being executed.
	open  []*logEnd
	bytes int
}

// feedEnds has the end of each key group's log in one feed, once it was written to.
type feedEnds struct {
	id engine.FamilyID
	// since is the shard's sequence when this was made. No other log has a later row.
	since uint64
	ends  []atomic.Pointer[logEnd] // by key group
}

type logEnd struct {
	// newest is the sequence of the last row that was added. It lets readers skip idle key groups.
	newest atomic.Uint64

	log    state.FeedLog
	source engine.FamilyID
	next   state.FeedRow // Total is that of the last row, and the rest is of the request
}

func (f *feeds) of(source engine.FamilyID) *feedEnds {
	if all := f.bySource.Load(); all != nil {
		return (*all)[source]
	}
	return nil
}

// feedIDs returns the feed of each state that has one. A feed that was switched off may not be
// dropped here yet when its successor is declared.
func (decls declarations) feedIDs() map[engine.FamilyID]engine.FamilyID {
	var ids map[engine.FamilyID]engine.FamilyID
	for id, d := range decls { // the highest id wins in any order
		if d.Kind == state.KindFeed {
			if ids == nil {
				ids = map[engine.FamilyID]engine.FamilyID{}
			}
			source := engine.FamilyID(feed.Source(d.Function))
			ids[source] = max(ids[source], id)
		}
	}
	return ids
}

// followDeclarations brings what the machine keeps per job and feed in line with them.
func (m *Machine) followDeclarations() {
	maps.DeleteFunc(m.owners.jobs, func(id engine.FamilyID, _ []*ownerRow) bool { return m.decls[id] == nil })
	ids := m.decls.feedIDs()
	if ids == nil {
		m.feeds.bySource.Store(nil)
		return
	}
	all := make(map[engine.FamilyID]*feedEnds, len(ids))
	for _, source := range sortedIDs(ids) {
		if all[source] = m.feeds.of(source); all[source] == nil || all[source].id != ids[source] {
			all[source] = &feedEnds{id: ids[source], since: m.core.sequence, ends: make([]atomic.Pointer[logEnd], m.core.m)}
		}
	}
	m.feeds.bySource.Store(&all)
}

// begin forgets the changes of the previous request, which may have been refused.
func (f *feeds) begin() {
	for _, end := range f.open {
		if end.next.Changes = end.next.Changes[:0]; cap(end.next.Changes) > keepChangeBytes {
			end.next.Changes = nil
		}
	}
	f.open, f.bytes = f.open[:0], 0
}

func (m *Machine) applyWatched(f *feedEnds, d *state.Declaration, mu *state.Mutation, stamp state.Stamp) error {
	end := f.ends[mu.Group].Load()
	if end == nil {
		end = &logEnd{log: m.layout.FeedLog(f.id, mu.Group), source: d.ID}
		last, err := end.log.Last(m.tx)
		if err != nil {
			return err
		}
		end.next.Total = last.Total
		f.ends[mu.Group].Store(end)
	}
	return m.layout.ApplyWatched(m.tx, d, mu, stamp, func(c feed.Change) error {
		before := len(end.next.Changes)
		if before == 0 {
			m.feeds.open = append(m.feeds.open, end)
		}
		end.next.Sequence, end.next.Changes = stamp.Sequence, c.Append(end.next.Changes)
		if m.feeds.bytes += len(end.next.Changes) - before + feed.ChangeBytes; m.feeds.bytes > feed.MaxRequestBytes {
			return &base.Error{Cause: base.ErrTooLarge, Ordinal: -1, Hint: fmt.Sprintf(
				"the request would add more than %d MiB to change feeds; write fewer keys or elements at once", feed.MaxRequestBytes>>20)}
		}
		return nil
	})
}

// writeChanges adds the rows of a request that was applied (FD1).
func (m *Machine) writeChanges() {
	for _, end := range m.feeds.open {
		end.next.Total += uint64(len(end.next.Changes)) + feed.RowBytes
		end.next.ClockMs = m.core.clockMs
		end.log.Put(m.tx, &end.next)
		end.newest.Store(end.next.Sequence)
		m.news.note(end.source)
	}
}

// instant describes the view to a query of key groups in a state.
func (v *ReadView) instant(id engine.FamilyID) state.Instant {
	at := state.Instant{Range: v.Range, Incarnation: uint64(v.Incarnation), Sequence: v.Sequence, ClockMs: v.ClockMs, Feed: v.decls.feedIDs()[id]}
	// The ends are at least as new as the view. Sequences never go back, so since also covers
	// the rows of a store that was replaced meanwhile.
	f := v.machine.feeds.of(id)
	at.Newest = func(g keyGroup) uint64 {
		if f == nil || f.id != at.Feed {
			return math.MaxUint64
		}
		if end := f.ends[g].Load(); end != nil {
			return max(end.newest.Load(), f.since)
		}
		return f.since
	}
	return at
}
