package metamorphic

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

// feedLog is what a feed retains of one key group, and the sequence up to which it was trimmed.
type feedLog struct {
	changes []state.Change
	floor   uint64
}

// feedsOf returns the feeds of a state, newest first. Only the newest gets changes.
func (m *Model) feedsOf(source engine.FamilyID) (ids []engine.FamilyID) {
	for id, d := range m.Declared {
		if d.Kind == state.KindFeed && d.Function == feed.Function(uint32(source)) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	slices.Reverse(ids)
	return ids
}

// watch switches on a feed of a state.
func (g *generator) watch(source engine.FamilyID) {
	g.declareNew(declaration(state.KindFeed, keygroup.Bytes, feed.Function(uint32(source))))
}

// trim names a retained row, or a sequence that may have none.
func (g *generator) trim(m *state.Mutation) {
	log := g.draft.feeds[groupID{m.State, m.Group}]
	sequence := log.floor
	if len(log.changes) > 0 && !g.oneIn("trimmed before", 8) {
		sequence = log.changes[g.draw("row", len(log.changes))].Sequence
	}
	m.Value = binary.BigEndian.AppendUint64(nil, sequence+pick[uint64](g, "beside the row", 0, 0, 0, 1))
}

// applyKeyed applies a mutation of a basic kind of state, and notes its changes if that has a feed.
func (x *draft) applyKeyed(d *state.Declaration, mu *state.Mutation) error {
	st, feeds := state.Stamp{Sequence: x.Sequence, ClockMs: x.Clock}, x.feedsOf(d.ID)
	if len(feeds) == 0 {
		return x.Data.Apply(d, mu, st)
	}
	changes, err := x.Data.ApplyWatched(d, mu, st)
	id := groupID{feeds[0], mu.Group}
	for _, c := range changes {
		x.changes[id] = append(x.changes[id],
			state.Change{Group: mu.Group, Sequence: x.Sequence, ClockMs: x.Clock, Change: c})
	}
	return err
}

// publishChanges gives a request's changes in a key group the sequence of the last one.
func (x *draft) publishChanges() {
	for id, row := range x.changes {
		for i := range row {
			row[i].Sequence = row[len(row)-1].Sequence
		}
		x.feeds[id] = feedLog{slices.Concat(x.feeds[id].changes, row), x.feeds[id].floor}
	}
}

func (x *draft) trimFeed(mu *state.Mutation) {
	id, sequence := groupID{mu.State, mu.Group}, binary.BigEndian.Uint64(mu.Value)
	changes := x.feeds[id].changes
	for i, c := range changes {
		if c.Sequence == sequence {
			x.feeds[id] = feedLog{changes[i+1:], sequence}
		}
	}
}

// checkFeed reads all retained changes of a state, and expects a reader just behind them to have expired.
func (r reads) checkFeed(d *state.Declaration) error {
	id := r.feedsOf(d.ID)[0]
	var want []state.Change
	for g := r.Init.Range.Lo; g < r.Init.Range.Hi; g++ {
		log := r.feeds[groupID{id, g}]
		for _, c := range log.changes {
			want = append(want, r.asRead(d, c))
		}
		if log.floor == 0 {
			continue
		}
		behind := feed.Runs{{Lo: uint32(g), Hi: uint32(g) + 1, Sequence: log.floor - 1}}
		_, err := r.readChanges(d, keygroup.Range{Lo: g, Hi: g + 1}, state.FeedQuery{ID: id, Position: behind})
		if !errors.Is(err, base.ErrCursorExpired) {
			return errors.Join(fmt.Errorf("a reader at %v has not expired", behind), err)
		}
	}
	got, err := r.readChanges(d, r.Init.Range, state.FeedQuery{ID: id, Start: state.FeedOldest})
	// The encoding tells the void namespace from the empty one, and no upper bound from an empty one.
	if err != nil || slices.EqualFunc(got, want, func(a, b state.Change) bool {
		return a.Group == b.Group && a.Sequence == b.Sequence && a.ClockMs == b.ClockMs &&
			bytes.Equal(a.Append(nil), b.Append(nil))
	}) {
		return err
	}
	return fmt.Errorf("the changes are\n%+v\nthe model has\n%+v", got, want)
}

// asRead gives a value that an earlier, shorter TTL hides its event time as its expiry, until the stored one has come.
func (m *Model) asRead(d *state.Declaration, c state.Change) state.Change {
	isValue := c.Op == feed.Set || c.Op == feed.Append || c.Op == feed.Put
	if isValue && d.TTL.EventTime && c.Expires > m.watermark && c.Expires-d.TTL.Ms <= m.expired[d.ID] {
		c.Expires -= d.TTL.Ms
	}
	return c
}

// readChanges follows a feed to its end, and returns the changes by key group.
func (r reads) readChanges(d *state.Declaration, groups keygroup.Range, q state.FeedQuery) ([]state.Change, error) {
	var changes []state.Change
	q.Incarnation = uint64(r.Init.Incarnation)
	for more := true; more; {
		a, err := r.view.Read(&state.Query{State: d.ID, Kind: state.QueryChanges, Group: groups.Lo, Limit: r.limit,
			Groups: &state.GroupQuery{Groups: groups, Feed: q}})
		if err != nil {
			return nil, err
		}
		changes, more = append(changes, a.Groups.Changes...), a.Groups.More
		q.Start, q.Position = state.FeedAtPosition, a.Groups.Position
	}
	slices.SortStableFunc(changes, func(a, b state.Change) int { return cmp.Compare(a.Group, b.Group) })
	return changes, nil
}
