package raftfsm

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
)

// PurgeExpired removes the expired values from a private copy of a shard, by the
// copy's own clock, for the states with cleanup in full snapshots.
func PurgeExpired(ctx context.Context, store engine.Store) error {
	l, err := loadMeta(store)
	if err != nil {
		return err
	}
	for _, id := range sortedIDs(l.decls) {
		d := l.decls[id]
		if !d.TTL.Used() || d.TTL.NoSnapshotCleanup {
			continue
		}
		if err := deleteExpired(ctx, store, d, l.core.clockMs); err != nil {
			return err
		}
		if expirer, ok := store.(engine.Expirer); ok {
			if err := expirer.DropExpired(ctx, id); err != nil { // compacts the deletions away
				return err
			}
		}
	}
	return nil
}

// deleteExpired writes and flushes a deletion for each expired value of a state.
func deleteExpired(ctx context.Context, store engine.Store, d *state.Declaration, clockMs uint64) error {
	var b engine.Batch
	var from []byte
	for ctx.Err() == nil {
		_, next, err := findExpired(store, d.ID, d.Horizon(clockMs), from, reclaimSample, func(key []byte) { b.Delete(d.ID, key) })
		if err == nil && b.Len() > 0 {
			err = store.Write(&b)
		}
		if err != nil {
			return fmt.Errorf("removing expired values of state %d: %w", d.ID, err)
		}
		if from = next; from == nil {
			return store.Flush()
		}
		b.Reset()
	}
	return ctx.Err()
}

// unitedTTL is the declaration of a state that two sources have: the newer settings,
// the higher watermark and the lower floor, so that nothing expires early.
func unitedTTL(a, b *state.Declaration) *state.Declaration {
	d := *a
	if b.TTL.Version > a.TTL.Version {
		d.TTL = b.TTL
	}
	d.Expiry.Floor = min(a.Expiry.Floor, b.Expiry.Floor)
	d.Expiry.Watermark = max(a.Expiry.Watermark, b.Expiry.Watermark)
	d.Expiry.WatermarkAt = max(a.Expiry.WatermarkAt, b.Expiry.WatermarkAt)
	return &d
}

// purgeSources deletes what a source hides and the united declaration might show again.
func (a *assembly) purgeSources() error {
	for i := range a.sources {
		src := &a.sources[i]
		for _, united := range a.declaredIn(src) {
			own, clock := src.decls[united.ID], src.core.clockMs
			if own.Horizon(clock) > united.Horizon(clock) || own.Hidden(clock) > united.Hidden(clock) {
				if err := deleteExpired(a.ctx, src.store, own, clock); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
