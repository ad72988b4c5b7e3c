package replica

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// What splits and merges share on a replica, and the clean-up after them.

type reshaping struct {
	// tidy and tidyLooks belong to the check loop.
	tidy      tidied
	tidyLooks int

	warming preparation
	merging atomic.Pointer[merging]
	// snapped is the epoch for which settleRange has succeeded, and settled the one for which it has also
	// freed the space.
	snapped, settled atomic.Uint64
	settling         atomic.Bool
	inherited        inheritance
}

// preparation is work that shortens the pause of an operation. It may outlast a request.
type preparation struct {
	running atomic.Bool
	// doneFor is the last operation for which it has succeeded.
	doneFor atomic.Uint64
	// failed is the last failure, which may have come after its request had ended.
	failed atomic.Pointer[failedPreparation]
}

type failedPreparation struct {
	operation uint64
	err       error
}

// prepare starts the work unless it is running, and waits for it until ctx ends. It reports
// whether the work has succeeded once for the operation, and otherwise why it last failed.
func (r *Replica) prepare(ctx context.Context, p *preparation, operation uint64, work func() error) (bool, error) {
	if p.running.CompareAndSwap(false, true) {
		done := make(chan error, 1)
		r.Spawn(func() {
			err := work()
			if err == nil {
				p.doneFor.Store(operation)
			} else {
				p.failed.Store(&failedPreparation{operation, err})
			}
			p.running.Store(false)
			done <- err
		})
		select {
		case err := <-done:
			return err == nil, err
		case <-ctx.Done():
		}
	}
	ready := p.doneFor.Load() == operation
	if f := p.failed.Load(); !ready && f != nil && f.operation == operation {
		return false, f.err
	}
	return ready, nil
}

func (r *Replica) stores() handover.Stores {
	return handover.Stores{Driver: r.node.opts.Driver, Remove: r.node.opts.Remover.Remove, NewDir: func() (string, error) {
		name, err := r.NextStore()
		return filepath.Join(r.dir, name), err
	}}
}

// reopenIfPassing makes a full disk or a shutdown during an entry replay it later.
func (r *Replica) reopenIfPassing(err error) error {
	if err != nil && (r.Ctx.Err() != nil || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)) {
		return fmt.Errorf("%w: %w", base.ErrReopen, err)
	}
	return datadir.MissingAsCorrupt(err)
}

// settled reports whether the store is trimmed and the snapshot has the present range.
func (r *Replica) settled() bool {
	h := r.machine.Header()
	return h.RangeIndex == 0 || r.reshaping.settled.Load() == uint64(h.Epoch)
}

// snappedForLearner reports whether the snapshot has the present range, and otherwise has one taken. A new
// replica must not wait for a long scan, so the snapshot may still have deleted keys.
func (r *Replica) snappedForLearner() bool {
	if r.settled() || r.reshaping.snapped.Load() == uint64(r.machine.Header().Epoch) {
		return true
	}
	r.startSettling(true)
	return false
}

// checkReshaping cleans up after splits and merges, finished or not.
func (r *Replica) checkReshaping(v *meta.View) {
	if v.Version() < meta.VersionRescale {
		return
	}
	h := r.machine.Header()
	if m := r.reshaping.merging.Load(); m != nil {
		if op := v.Operation(m.operation); h.Epoch >= m.epoch || op != nil && op.Phase == meta.PhaseFailed {
			r.endMerging(m)
		}
	}
	r.startSettling(false)
	r.startRenewingSnapshot(h)
	seen := tidied{v.Revision(), h.AppliedIndex, r.Log.Bytes()}
	if r.reshaping.tidy == seen && r.reshaping.tidyLooks < maxTidyLooks {
		r.reshaping.tidyLooks++
		return
	}
	unused, _, err := r.frozenDirs(v, h)
	if h.M != 0 {
		unused = append(unused, handover.Remains(r.node.splitDir(r.ID))...)
	}
	for _, dir := range unused {
		err = errors.Join(err, r.node.WithHandovers(r.Ctx, func() error { return r.node.opts.Remover.Remove(dir) }))
	}
	if err != nil && r.Ctx.Err() == nil {
		r.Logger.Warn("removing what a split or merge left", "error", err)
	}
	if err == nil && len(unused) == 0 {
		r.reshaping.tidy, r.reshaping.tidyLooks = seen, 0
	}
}

// tidied is a state of a replica in which nothing was left to remove. While it lasts, only one
// check in maxTidyLooks reads the directories.
type tidied struct {
	revision          base.Revision
	applied, logBytes uint64
}

const maxTidyLooks = 10

// frozenDirs returns the kept right shards that no replay of the log can need, and whether
// the log still has the Absorb entry of another.
func (r *Replica) frozenDirs(v *meta.View, h *raftfsm.Header) (unused []string, inLog bool, err error) {
	first, err := r.Log.FirstIndex()
	if err != nil {
		return nil, false, err
	}
	names, err := datadir.DirNames(r.dir)
	for _, name := range names {
		var epoch, attempt uint64
		if !strings.HasPrefix(name, frozenPrefix) { // a failing Sscanf is slow
			continue
		}
		if _, err := fmt.Sscanf(name, frozenName, &epoch, &attempt); err != nil {
			continue
		}
		passed := uint64(h.Epoch) >= epoch
		if passed && (first == 0 || first > h.RangeIndex) || !passed && thawed(v, r.ID, base.Epoch(epoch), attempt) {
			unused = append(unused, filepath.Join(r.dir, name))
		} else if passed {
			inLog = true
		}
	}
	return unused, inLog, err
}

// thawed reports whether the view proves that a merge attempt will never be absorbed.
func thawed(v *meta.View, left base.GroupID, epoch base.Epoch, attempt uint64) bool {
	if rec := v.Shard(left); uint64(v.Revision()) < attempt || rec == nil || rec.Epoch >= epoch {
		return false
	}
	for _, op := range v.RunningRescales() {
		if op.Kind == meta.OperationMerge && op.Left == left {
			return op.Attempt > attempt
		}
	}
	return true
}

// startSettling does nothing while a reader from before a split keeps the other half, unless it is urgent.
func (r *Replica) startSettling(urgent bool) {
	if r.settled() || !r.reshaping.settling.CompareAndSwap(false, true) {
		return
	}
	r.Spawn(func() {
		defer r.reshaping.settling.Store(false)
		store := r.reshaping.inherited.store()
		h := r.machine.Header()
		if r.machine.ViewedBeyond(h.Range) {
			r.closeMarkViews(r.Ctx)
		}
		held := r.machine.ViewedBeyond(h.Range)
		if held && !urgent {
			return
		}
		if err := r.settleRange(h, held); err != nil {
			r.Logger.Debug("cleaning up after a split or merge; it is tried again", "error", err)
			return
		}
		r.reshaping.snapped.Store(uint64(h.Epoch))
		if !held {
			if h.Epoch != r.openedEpoch { // the snapshot was taken after the compaction
				r.reshaping.inherited.renewed.Store(store)
			}
			r.reshaping.settled.Store(uint64(h.Epoch))
		}
	})
}

// settleRange compacts away the keys outside the range and replaces the snapshot that pins
// their files. After a merge it also cuts the log, because a new replica could not apply
// the Absorb entry. If a reader holds those keys, it leaves out the compaction.
func (r *Replica) settleRange(h *raftfsm.Header, held bool) error {
	v, err := r.host.View()
	if err != nil {
		return err
	}
	_, merged, err := r.frozenDirs(v, h)
	if err != nil {
		return err
	}
	all, err := r.snaps.List()
	if err != nil {
		return err
	}
	// A snapshot from before a restart has the range. If it also pins the other half, renewSnapshot replaces it.
	done := !merged && h.Epoch == r.openedEpoch && len(all) > 0 && all[len(all)-1].Index > h.RangeIndex
	if _, short := r.host.DiskRoom(); !held && (!done || !short) {
		r.trim(h)
	}
	if done {
		return nil
	}
	if _, err := r.Leading(); err == nil && h.Frozen == 0 {
		// The halves of a merge may have forgotten different sessions. This entry also
		// gives Raft something to take a snapshot of.
		if err := r.forgetDead(); err != nil {
			return err
		}
	}
	if !r.snapping.CompareAndSwap(false, true) {
		return fmt.Errorf("another snapshot is being taken: %w", base.ErrNotReady)
	}
	defer r.snapping.Store(false)
	if merged {
		err = r.CutLogThrough(h.RangeIndex)
	} else {
		_, err = r.takeSnapshot(r.Ctx, r.node.opts.LogKeepBytes)
	}
	if err != nil {
		return err
	}
	if all, err = r.snaps.List(); err == nil && (len(all) == 0 || all[0].Index <= h.RangeIndex) {
		err = fmt.Errorf("there is no snapshot after entry %d yet: %w", h.RangeIndex, base.ErrNotReady)
	}
	return err
}

// trim compacts away the keys outside the range. A failure is only logged.
func (r *Replica) trim(h *raftfsm.Header) {
	store, release, err := r.machine.Store()
	if err == nil {
		defer release()
		err = store.Flush()
	}
	if t, ok := store.(engine.Trimmer); ok && err == nil {
		lo, hi := state.Layout{M: h.M}.GroupBounds(h.Range)
		err = t.Trim(r.Ctx, lo, hi)
	}
	if err != nil && r.Ctx.Err() == nil {
		r.Logger.Warn("compacting after a split; later compactions will free the space", "error", r.Suspect(err))
	}
}
