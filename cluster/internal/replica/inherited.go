package replica

import (
	"fmt"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// A snapshot that a replica finds at its start, or gets from its leader, may have been taken between a split and the
// compaction after it. It then pins the files of the other half, and nothing in it says so. A shard that has ever
// changed its range therefore replaces each such snapshot once.

// inheritance tracks whether the replica has replaced the snapshot that came with its store.
type inheritance struct {
	// installs counts the stores that were built from snapshots since the start.
	installs atomic.Uint64
	// renewed is the number of the last store for which a snapshot was taken after a trim.
	renewed atomic.Uint64
	// idleAt is the applied index at which a follower had no entry after its snapshot.
	idleAt atomic.Uint64
}

// store numbers the live store, from 1.
func (i *inheritance) store() uint64 { return i.installs.Load() + 1 }

// startRenewingSnapshot runs renewSnapshot if it is due. It gives way to the node's other snapshots.
func (r *Replica) startRenewingSnapshot(h *raftfsm.Header) {
	inherited := &r.reshaping.inherited
	store := inherited.store()
	if h.RangeIndex == 0 || inherited.renewed.Load() == store || !r.settled() || h.Frozen != 0 || h.Fence != 0 {
		return
	}
	_, follows := r.Leading()
	if r.Raft.AppliedIndex() < h.AppliedIndex || follows != nil && inherited.idleAt.Load() == h.AppliedIndex {
		return // Raft has nothing to take a snapshot of
	}
	if _, short := r.host.DiskRoom(); short {
		return
	}
	if r.node.snapshots.Load() > 0 || !r.reshaping.settling.CompareAndSwap(false, true) {
		return
	}
	r.Spawn(func() {
		defer r.reshaping.settling.Store(false)
		if err := r.renewSnapshot(h); err != nil {
			r.Logger.Debug("replacing an inherited snapshot; it is tried again", "error", err)
			return
		}
		inherited.renewed.Store(store)
	})
}

// renewSnapshot trims the store, and succeeds if it has taken a snapshot after that.
func (r *Replica) renewSnapshot(h *raftfsm.Header) error {
	store, release, err := r.machine.Store()
	if err != nil {
		return err
	}
	_, keepsDeleted := store.(engine.Trimmer)
	release()
	if !keepsDeleted {
		return nil
	}
	r.trim(h)
	others := r.node.snapshots.Add(1) - 1
	defer r.node.snapshots.Add(-1)
	if others > 0 || !r.snapping.CompareAndSwap(false, true) {
		return fmt.Errorf("another snapshot is being taken: %w", base.ErrNotReady)
	}
	defer r.snapping.Store(false)
	before, err := r.snaps.List()
	if err != nil || len(before) == 0 {
		return err
	}
	if _, follows := r.Leading(); follows == nil {
		// After a restart, Raft takes a snapshot only once it has applied an entry. This one serves the followers too.
		if err := r.forgetDead(); err != nil {
			return err
		}
	} else if before[0].Index >= h.AppliedIndex {
		r.reshaping.inherited.idleAt.Store(h.AppliedIndex)
		return follows
	}
	if _, err := r.takeSnapshot(r.Ctx, r.node.opts.LogKeepBytes); err != nil {
		return err
	}
	after, err := r.snaps.List()
	if err == nil && (len(after) == 0 || after[0].ID == before[0].ID) {
		err = fmt.Errorf("there is no snapshot after entry %d yet: %w", before[0].Index, base.ErrNotReady)
	}
	return err
}
