package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	// reclaimSample is how many entries decide whether a state is worth compacting.
	reclaimSample = 100_000
	// reclaimShare: a state larger than the sample is compacted when one entry in so
	// many has expired.
	reclaimShare = 10
)

// viewGeneration counts the open views among those that were opened in one interval.
type viewGeneration struct{ open atomic.Int64 }

// pendingHorizons may be given to the store when the views older than them are closed.
type pendingHorizons struct {
	horizons map[engine.FamilyID]uint64
	older    *viewGeneration
}

// reclaimer is a replica's own bookkeeping for freeing the space of expired values.
// No answer depends on it.
type reclaimer struct {
	// publishing serializes PublishHorizons and guards storeRef.pending.
	publishing sync.Mutex

	mu     sync.Mutex
	states map[engine.FamilyID]*reclaimedState
}

type reclaimedState struct {
	// removed counts deletions by Expiry commands, whose space compaction frees too.
	removed atomic.Int64
	// cursor is where the next sample starts; it belongs to the caller of Reclaim.
	cursor []byte
}

func (r *reclaimer) of(id engine.FamilyID) *reclaimedState {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.states == nil {
		r.states = map[engine.FamilyID]*reclaimedState{}
	}
	if r.states[id] == nil {
		r.states[id] = &reclaimedState{}
	}
	return r.states[id]
}

func (r *reclaimer) noteRemoved(id engine.FamilyID, n int) { r.of(id).removed.Add(int64(n)) }

// PublishHorizons tells the store which values its compactions may discard: those
// that are hidden at the last flushed entry, where replay starts after a crash, and
// in every open view (RF13). current is false if older views held the horizons back;
// a later call gives them to the store.
func (m *Machine) PublishHorizons() (current bool, err error) {
	ref, err := m.acquire()
	if err != nil {
		return false, err
	}
	defer m.release(ref)
	m.reclaim.publishing.Lock()
	defer m.reclaim.publishing.Unlock()
	if done, err := ref.publishPending(); !done {
		return false, err
	}
	horizons, err := durableHorizons(ref.store, m.Header())
	if err != nil {
		return false, fmt.Errorf("reading the durable expiry horizons: %w", err)
	}
	m.mu.Lock()
	ref.pending = &pendingHorizons{horizons: horizons, older: ref.views}
	ref.views = &viewGeneration{}
	m.mu.Unlock()
	return ref.publishPending()
}

func (ref *storeRef) publishPending() (done bool, err error) {
	expirer, ok := ref.store.(engine.Expirer)
	if !ok || ref.pending == nil {
		return true, nil
	}
	if ref.pending.older.open.Load() > 0 {
		return false, nil
	}
	for _, id := range sortedIDs(ref.pending.horizons) {
		if err := expirer.SetHorizon(id, ref.pending.horizons[id]); err != nil && !errors.Is(err, base.ErrNotFound) {
			return false, err
		}
	}
	ref.pending = nil
	return true, nil
}

// durableHorizons reads the clock before the declarations: if a flush comes between,
// an older clock with newer settings gives a horizon that is too low, never too high.
func durableHorizons(store engine.Store, h *Header) (map[engine.FamilyID]uint64, error) {
	horizons := map[engine.FamilyID]uint64{}
	raw, ok, err := store.DurableGet(coreKey)
	if err != nil || !ok {
		return horizons, err
	}
	flushed, err := parseCore(raw)
	if err != nil {
		return nil, err
	}
	for _, current := range h.Expiring() {
		horizons[current.ID] = 0
		if raw, ok, err = store.DurableGet(declarationKey(current.ID)); err != nil {
			return nil, err
		}
		if !ok || current.TTL.NoCompactionCleanup {
			continue
		}
		d, err := parseDeclaration(raw)
		if err != nil {
			return nil, err
		}
		horizons[d.ID] = d.Hidden(flushed.clockMs)
	}
	return horizons, nil
}

// Reclaim compacts a state if enough of it has expired: anything in a small state, a
// tenth of a sample in a large one. Between the flush and the compaction it calls
// publish, which calls PublishHorizons and may wait for views to close. One call runs
// at a time, beside ApplyBatch.
func (m *Machine) Reclaim(ctx context.Context, id engine.FamilyID, publish func() error) error {
	store, release, err := m.Store()
	if err != nil {
		return err
	}
	defer release()
	h := m.Header()
	d := h.Declaration(id)
	expirer, ok := store.(engine.Expirer)
	if !ok || d == nil {
		return nil
	}
	s := m.reclaim.of(id)
	expired := int(s.removed.Swap(0))
	examined, next, err := findExpired(store, id, d.Hidden(h.ClockMs), s.cursor, reclaimSample, func([]byte) { expired++ })
	small := s.cursor == nil && next == nil
	s.cursor = next
	if err != nil || expired == 0 || !small && expired*reclaimShare < examined {
		return err
	}
	if err := store.Flush(); err != nil {
		return err
	}
	if err := publish(); err != nil {
		return err
	}
	return expirer.DropExpired(ctx, id)
}
