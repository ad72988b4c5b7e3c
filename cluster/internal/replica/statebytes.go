package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/disk"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// InOffice says whether the replica leads and takes writes.
func (r *Replica) InOffice() bool {
	_, err := r.Leading()
	return err == nil
}

// StateBytes sums up by keyspace what the store holds of some states, and what it has
// only buffered so far.
func (r *Replica) StateBytes(states []*meta.Declaration) (stored, buffered map[string]uint64, err error) {
	store, release, err := r.machine.Store()
	if err != nil {
		return nil, nil, err
	}
	defer release()
	stats := store.Stats()
	stored, buffered = map[string]uint64{}, map[string]uint64{}
	for _, d := range states {
		id := engine.FamilyID(d.ID)
		stored[d.Keyspace] += stats.ByFamilyBytes[id]
		buffered[d.Keyspace] += unflushed(store, &stats, id)
	}
	return stored, buffered, nil
}

// Shrink flushes the store and rewrites some states, which frees the space of their
// removed, overwritten and expired values.
func (r *Replica) Shrink(ctx context.Context, states []*meta.Declaration) (err error) {
	defer func() { err = cmp.Or(r.Ctx.Err(), err) }() // the files of a replica that has ended may be gone
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.Ctx, cancel)()
	store, release, err := r.machine.Store()
	if err != nil {
		return err
	}
	defer release()
	expirer, ok := store.(engine.Expirer)
	_, keepsDeleted := store.(engine.Trimmer)
	if !ok || !keepsDeleted && !slices.ContainsFunc(states, func(d *meta.Declaration) bool { return d.TTL.Used() }) {
		return nil
	}
	if err := r.roomToShrink(store.Stats(), states); err != nil {
		return err
	}
	if err := store.Flush(); err != nil {
		return err
	}
	if err := r.publishHorizons(); err != nil {
		return err
	}
	for _, d := range states {
		if err := expirer.DropExpired(ctx, engine.FamilyID(d.ID)); err != nil && !errors.Is(err, base.ErrNotFound) {
			return r.Suspect(err)
		}
	}
	return nil
}

// roomToShrink keeps a compaction that nobody has asked for from filling the disk. A
// state's old files stay until all its new ones are written.
func (r *Replica) roomToShrink(stats engine.Stats, states []*meta.Declaration) error {
	var largest uint64
	for _, d := range states {
		largest = max(largest, stats.ByFamilyBytes[engine.FamilyID(d.ID)])
	}
	space, err := disk.SpaceOf(r.node.opts.DataDir)
	if need := 2 * (largest + stats.MemtableBytes); err == nil && space.Free < need {
		return fmt.Errorf("%d bytes are free and %d may be needed; free some space: %w", space.Free, need, base.ErrDiskFull)
	}
	return err
}
