package keel

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

// mirrorRetry is the pause before a mirror asks again after a refusal.
const mirrorRetry = 500 * time.Millisecond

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
		entries  map[string]mirrored[K, V] // by encoded key
		revision Revision
		changed  chan struct{} // closed and replaced by every update
		err      error         // why it does not follow the map now
	}
}

// mirrored is an entry, or why it cannot be decoded.
type mirrored[K, V any] struct {
	Entry[K, V]
	err error
}

// Mirror copies the map, waiting no longer than ctx, and then follows it until the
// mirror or the client is closed.
func (b *BroadcastReader[K, V]) Mirror(ctx context.Context, opts ...ReadOption) (*Mirror[K, V], error) {
	if err := checkCodecs(b.values); err != nil {
		return nil, err
	}
	whole, err := b.copy(ctx, opts)
	if err != nil {
		return nil, err
	}
	m := &Mirror[K, V]{reader: b, done: make(chan struct{})}
	m.mu.changed = make(chan struct{})
	m.apply(whole, nil)
	if !b.client.start() {
		return nil, newError(ErrClosed, OutcomeNotApplied, "")
	}
	following, stop := context.WithCancel(b.client.ctx)
	m.stop = stop
	go m.follow(following, m.mu.revision)
	return m, nil
}

func (m *Mirror[K, V]) follow(ctx context.Context, after Revision) {
	defer m.reader.client.wg.Done()
	defer close(m.done)
	for ; ctx.Err() == nil; after = (Revision{}) {
		if err := m.reader.watch(ctx, after, true, m.apply); ctx.Err() == nil {
			m.fail(err)
			pause(ctx, mirrorRetry)
		}
	}
	m.fail(newError(ErrClosed, OutcomeNotApplied, "the mirror or its client was closed"))
}

func (m *Mirror[K, V]) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.announceLocked(err)
}

func (m *Mirror[K, V]) announceLocked(err error) {
	m.mu.err = err
	close(m.mu.changed)
	m.mu.changed = make(chan struct{})
}

func (m *Mirror[K, V]) apply(page *keelstatepb.BroadcastPage, _ error) bool {
	entries := make([]mirrored[K, V], len(page.GetEntries()))
	for i, e := range page.GetEntries() {
		entries[i].Entry, entries[i].err = m.reader.decode(e)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if page.GetFull() {
		m.mu.entries = make(map[string]mirrored[K, V], len(entries))
	}
	for i, e := range page.GetEntries() {
		if e.GetRemoved() {
			delete(m.mu.entries, string(e.GetKey()))
		} else {
			m.mu.entries[string(e.GetKey())] = entries[i]
		}
	}
	m.mu.revision = m.reader.client.sawPosition(page.GetPosition())
	m.announceLocked(nil)
	return true
}

// Get returns an entry. It fails while that entry does not fit the codec, and while the
// cluster refuses the mirror, for example because the map has other types now. It works
// again once the cause is gone.
func (m *Mirror[K, V]) Get(key K) (BroadcastItem[V], error) {
	raw, err := encodeValue(m.reader.keys, "key", key)
	if err != nil {
		return BroadcastItem[V]{}, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	e, found := m.mu.entries[string(raw)]
	return BroadcastItem[V]{Value: e.Value, Found: found, Null: e.Null, Revision: m.mu.revision}, cmp.Or(m.mu.err, e.err)
}

// Entries returns the whole map at one revision, in the byte order of the encoded keys.
// It leaves out entries that do not fit the codec, and its error names the first.
func (m *Mirror[K, V]) Entries() ([]Entry[K, V], Revision, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	out, err := make([]Entry[K, V], 0, len(m.mu.entries)), m.mu.err
	for _, key := range slices.Sorted(maps.Keys(m.mu.entries)) {
		if e := m.mu.entries[key]; e.err == nil {
			out = append(out, e.Entry)
		} else {
			err = cmp.Or(err, e.err)
		}
	}
	return out, m.mu.revision, err
}

// WaitForRevision returns once the mirror shows r, such as the revision of a write of
// this client. It refuses what Client.WaitForRevision refuses.
func (m *Mirror[K, V]) WaitForRevision(ctx context.Context, r Revision) error {
	ctx, cancel := m.reader.client.bounded(ctx)
	defer cancel()
	if _, err := m.reader.client.WaitForRevision(ctx, r); err != nil {
		return err
	}
	// A refusal may be older than its remedy, so only a repeated one ends the wait.
	for refusals := 0; ; {
		m.mu.RLock()
		reached, changed, err := m.mu.revision.Number >= r.Number, m.mu.changed, m.mu.err
		m.mu.RUnlock()
		if err != nil {
			refusals++
		}
		if reached && err == nil || refusals > 2 || errors.Is(err, ErrClosed) {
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
