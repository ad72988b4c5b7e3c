package keel

import (
	"context"
	"maps"
	"slices"
	"sync"
)

// Mirror is a copy of a broadcast map in the client's memory, kept current by a watch.
// Its reads make no network call, and never show a part of a write. While no node can
// be reached it keeps its last revision. It is safe for concurrent use; values are
// shared between callers and must not be modified.
type Mirror[K, V any] struct {
	reader *BroadcastReader[K, V]
	stop   context.CancelFunc
	done   chan struct{} // closed when the watch has ended

	mu struct {
		sync.RWMutex
		entries  map[string]Entry[K, V] // by encoded key
		revision Revision
		changed  chan struct{} // closed and replaced by every update
		err      error         // why the watch ended
	}
}

// Mirror copies the map, waiting no longer than ctx, and then follows it until the
// mirror or the client is closed.
func (b *BroadcastReader[K, V]) Mirror(ctx context.Context, opts ...ReadOption) (*Mirror[K, V], error) {
	entries, at, err := b.Entries(ctx, opts...)
	if err != nil {
		return nil, err
	}
	m := &Mirror[K, V]{reader: b, done: make(chan struct{})}
	m.mu.changed = make(chan struct{})
	if !m.apply(BroadcastUpdate[K, V]{Revision: at, Entries: entries, Full: true}) {
		return nil, m.mu.err
	}
	if !b.client.start() {
		return nil, newError(ErrClosed, OutcomeNotApplied, "")
	}
	following, stop := context.WithCancel(b.client.ctx)
	m.stop = stop
	go m.follow(following, at)
	return m, nil
}

func (m *Mirror[K, V]) follow(ctx context.Context, after Revision) {
	defer m.reader.client.wg.Done()
	defer close(m.done)
	err := m.reader.watch(ctx, after, true, m.apply)
	if ctx.Err() != nil {
		err = newError(ErrClosed, OutcomeNotApplied, "the mirror or its client was closed")
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.mu.err = err
	}
}

func (m *Mirror[K, V]) apply(u BroadcastUpdate[K, V]) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	encoded := func(key K) string {
		raw, err := encodeValue(m.reader.keys, "key", key)
		if err != nil {
			m.mu.err = err
		}
		return string(raw)
	}
	if u.Full {
		m.mu.entries = make(map[string]Entry[K, V], len(u.Entries))
	}
	for _, e := range u.Entries {
		m.mu.entries[encoded(e.Key)] = e
	}
	for _, key := range u.Removed {
		delete(m.mu.entries, encoded(key))
	}
	m.mu.revision = u.Revision
	close(m.mu.changed)
	m.mu.changed = make(chan struct{})
	return m.mu.err == nil
}

// Get returns an entry. It fails once the mirror no longer follows the map, for example
// because that was declared again with other types.
func (m *Mirror[K, V]) Get(key K) (BroadcastItem[V], error) {
	raw, err := encodeValue(m.reader.keys, "key", key)
	if err != nil {
		return BroadcastItem[V]{}, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	e, found := m.mu.entries[string(raw)]
	return BroadcastItem[V]{Value: e.Value, Found: found, Null: e.Null, Revision: m.mu.revision}, m.mu.err
}

// Entries returns the whole map at one revision, in the byte order of the encoded keys.
func (m *Mirror[K, V]) Entries() ([]Entry[K, V], Revision, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	out := make([]Entry[K, V], 0, len(m.mu.entries))
	for _, key := range slices.Sorted(maps.Keys(m.mu.entries)) {
		out = append(out, m.mu.entries[key])
	}
	return out, m.mu.revision, m.mu.err
}

// WaitForRevision returns once the mirror shows r, such as the revision of a write of
// this client. It refuses what Client.WaitForRevision refuses.
func (m *Mirror[K, V]) WaitForRevision(ctx context.Context, r Revision) error {
	ctx, cancel := m.reader.client.bounded(ctx)
	defer cancel()
	if _, err := m.reader.client.WaitForRevision(ctx, r); err != nil {
		return err
	}
	for {
		m.mu.RLock()
		reached, changed, err := m.mu.revision.Number >= r.Number, m.mu.changed, m.mu.err
		m.mu.RUnlock()
		if reached || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-m.done:
		case <-ctx.Done():
			return deadlineError(ctx.Err(), OutcomeNotApplied)
		}
	}
}

// Close stops following the map.
func (m *Mirror[K, V]) Close() {
	m.stop()
	<-m.done
}
