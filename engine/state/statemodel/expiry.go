package statemodel

import (
	"maps"
	"slices"

	"github.com/keelstate/keelstate/engine/state"
)

// times is what the model knows of time for one state. Where the product hides expired
// values, the model deletes them at once. It models neither refreshes by reads nor
// reads of expired values.
type times struct {
	now     uint64 // the shard clock or the watermark
	expired uint64 // the newest timestamp that has ever expired
}

// SetTime sets the present of a state and deletes what has expired by then.
func (m *Model) SetTime(d *state.Declaration, now uint64) {
	t := m.times[d.ID]
	if t.now = now; d.TTL.Ms != 0 && now > d.TTL.Ms {
		t.expired = max(t.expired, now-d.TTL.Ms)
	}
	m.times[d.ID] = t
	for p, c := range m.cells {
		if p.state == d.ID {
			m.put(p, c)
		}
	}
}

// writtenAt is the timestamp of what a mutation writes.
func (m *Model) writtenAt(d *state.Declaration, mu *state.Mutation) uint64 {
	if d.TTL.Ms == 0 {
		return 0
	}
	if now := max(m.times[d.ID].now, 1); mu.Timestamp == 0 || !d.TTL.EventTime && mu.Timestamp < now {
		return now
	}
	return mu.Timestamp
}

// foldedAt sets the timestamp of an accumulator to the newest of those that went into it.
func (c *cell) foldedAt(write, sources uint64) {
	if c.written = max(c.written, write, sources); write == 0 {
		c.written = 0
	}
}

func (c *cell) expire(upTo uint64) {
	gone := func(written uint64) bool { return written != 0 && written <= upTo }
	if gone(c.written) {
		c.payload = nil
	}
	c.list = slices.DeleteFunc(c.list, func(e element) bool { return gone(e.written) })
	maps.DeleteFunc(c.entries, func(key string, _ state.Entry) bool { return gone(c.entryWritten[key]) })
}
