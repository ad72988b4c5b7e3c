package statemodel

import (
	"encoding/binary"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
)

// ApplyWatched is Apply for a state with a change feed, and returns what the feed stores. The changes alias mu.
func (m *Model) ApplyWatched(d *state.Declaration, mu *state.Mutation, st state.Stamp) ([]feed.Change, error) {
	if mu.Op.IsJoin() {
		return nil, base.ErrUnsupported
	}
	// A feed also shows a value that is expired on arrival, so that is deleted only afterwards.
	p, t := placeOf(d.ID, mu.Group, mu.Key, mu.Namespace), m.times[d.ID]
	m.times[d.ID] = times{now: t.now}
	defer func() {
		m.times[d.ID] = t
		m.put(p, m.at(p))
	}()
	if err := m.Apply(d, mu, st); err != nil {
		return nil, err
	}
	own := append(named(mu, expiry(d, m.writtenAt(d, mu)), expiry(d, t.expired)), m.at(p).writtenBy(d, st)...)
	if len(own) == 0 {
		return nil, nil
	}
	var all []feed.Change
	add := func(c feed.Change, ns state.Namespace) {
		if c.Key = mu.Key; ns.Set {
			c.Namespace = copyOf(ns.Bytes)
		}
		all = append(all, c)
	}
	for _, source := range mu.Sources {
		add(feed.Change{Op: feed.Clear}, source)
	}
	for _, c := range own {
		add(c, mu.Namespace)
	}
	return all, nil
}

// named returns the changes that a mutation spells out, whatever the state holds.
func named(mu *state.Mutation, expires, expired uint64) (changes []feed.Change) {
	switch mu.Op {
	case state.OpClear, state.OpListUpdate:
		return []feed.Change{{Op: feed.Clear}}
	case state.OpMapRemoveRange:
		return []feed.Change{{Op: feed.RemoveRange, UserKey: mu.Elements[0], Upper: mu.Elements[1]}}
	case state.OpListDropFirst:
		return []feed.Change{{Op: feed.DropFirst, Count: uint64(countOf(mu)), Expires: expired}}
	case state.OpListKeepLast:
		return []feed.Change{{Op: feed.KeepLast, Count: uint64(countOf(mu)), Expires: expired}}
	}
	for _, e := range mu.Entries {
		c := feed.Change{Op: feed.Put, UserKey: e.UserKey, Value: e.Value, Null: e.Null, Expires: expires}
		if mu.Op == state.OpMapRemove {
			c = feed.Change{Op: feed.Remove, UserKey: e.UserKey}
		}
		changes = append(changes, c)
	}
	return changes
}

func countOf(mu *state.Mutation) int { return int(binary.BigEndian.Uint32(mu.Value)) }

// writtenBy returns the value, result or elements that have the version of a mutation.
func (c *cell) writtenBy(d *state.Declaration, st state.Stamp) (changes []feed.Change) {
	for _, e := range c.list {
		if versionOf(e) == st.Sequence {
			changes = append(changes,
				feed.Change{Op: feed.Append, Value: copyOf(e.value), Expires: expiry(d, e.written)})
		}
	}
	if c.payload == nil || c.version != st.Sequence {
		return changes
	}
	set := feed.Change{Op: feed.Set, Value: copyOf(c.payload), Expires: expiry(d, c.written)}
	if d.Kind != state.KindValue {
		var err error
		if set.Value, err = result(d, set.Value); err != nil {
			set.Value, set.Null = nil, true
		}
	}
	return []feed.Change{set}
}

// expiry is when a value with a timestamp expires, in ms plus 1, or 0 for never.
func expiry(d *state.Declaration, written uint64) uint64 {
	if written == 0 || d.TTL.Ms == 0 {
		return 0
	}
	if d.TTL.EventTime {
		written-- // such a timestamp is the time plus 1
	}
	return written + d.TTL.Ms + 1
}
