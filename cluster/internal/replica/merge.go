package replica

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/raftfsm"
)

// The left replica's part of a merge (docs/rescale-protocols.md).

// frozenName names the kept right shard by the merged epoch and the attempt.
const (
	frozenName   = frozenPrefix + "%d-%d"
	frozenPrefix = "absorb-"
)

// merging is the merged store that a replica keeps ready for an operation.
type merging struct {
	*handover.Merger
	operation uint64
	epoch     base.Epoch
	cancel    context.CancelFunc
	flushing  preparation
}

func (r *Replica) frozenDir(epoch base.Epoch, attempt uint64) string {
	return filepath.Join(r.dir, fmt.Sprintf(frozenName, uint64(epoch), attempt))
}

func (r *Replica) endMerging(m *merging) {
	if m != nil && r.reshaping.merging.CompareAndSwap(m, nil) {
		m.cancel()
	}
}

// slowWriters follows a request until the next one is overdue.
func (r *Replica) slowWriters(q rescale.Request) {
	election := r.node.opts.ElectionTimeout
	r.writes.Slow(q.Halvings, q.Timeout(election)+rescale.Timeout(election))
}

// unite starts to build the merged store, and reports whether it is ready.
func (r *Replica) unite(ctx context.Context, operation uint64, spec meta.RescaleSpec) (rescale.Reply, error) {
	building := rescale.Reply{Working: true}
	right, err := r.host.Sibling(spec.Right)
	if err != nil {
		return building, err
	}
	if err := r.mayUnite(operation, right); err != nil {
		return building, err
	}
	m := r.reshaping.merging.Load()
	if m == nil || m.operation != operation {
		r.endMerging(m)
		running, cancel := context.WithCancel(r.Ctx)
		m = &merging{Merger: handover.NewMerger(r.stores(), r.machine, right.machine), operation: operation, epoch: spec.Epoch, cancel: cancel}
		if !r.reshaping.merging.CompareAndSwap(nil, m) {
			cancel()
			return building, nil
		}
		r.Spawn(func() { r.runMerger(running, m, right) })
	}
	select {
	case <-m.Built():
	case <-ctx.Done():
		return building, nil
	}
	// The work of a freeze is rehearsed. If that fits the time of this request, the real one will fit its own.
	var inTime atomic.Bool
	ready, err := r.prepare(ctx, &m.flushing, operation, func() error {
		level := r.followerIndex.Await(ctx, 0) == nil && right.followerIndex.Await(ctx, 0) == nil
		if err := m.Flush(); err != nil {
			r.endMerging(m)
			return err
		}
		err := right.Flush()
		inTime.Store(level && ctx.Err() == nil)
		return err
	})
	return rescale.Reply{Working: !ready, Behind: !inTime.Load()}, err
}

// runMerger has both halves scrubbed if the merger meets damage. Its copies share their files, so every further
// attempt would fail too.
func (r *Replica) runMerger(ctx context.Context, m *merging, right *Replica) {
	if err := m.Run(ctx); r.Ctx.Err() == nil && right.Ctx.Err() == nil {
		_ = r.Suspect(right.Suspect(err))
	}
}

// mayUnite requires that both local replicas have the ranges that the operation merges. A
// copy made before an earlier split or merge could not follow it.
func (r *Replica) mayUnite(operation uint64, right *Replica) error {
	v, err := r.host.View()
	if err != nil {
		return err
	}
	if op := v.Operation(operation); op == nil || op.Finished() {
		return fmt.Errorf("operation %d is not running here: %w", operation, base.ErrNotReady)
	}
	for _, half := range []*Replica{r, right} {
		if half.scrubs.giving.Load() {
			return fmt.Errorf("its replica of %s is damaged, and is rebuilt once the others form a quorum; "+
				"if they cannot, abort the merge: %w", half.ID, base.ErrNotReady)
		}
		if half.Damaged() || half.machine.Header().Epoch != v.Shard(half.ID).Epoch {
			return fmt.Errorf("its replica of %s is catching up: %w", half.ID, base.ErrNotReady)
		}
	}
	return nil
}

// export stores the frozen right shard and adds it to the merged store.
func (r *Replica) export(ctx context.Context, spec meta.RescaleSpec) error {
	m := r.reshaping.merging.Load()
	if m == nil {
		return fmt.Errorf("the merged store is gone: %w", base.ErrNotReady)
	}
	if err := r.keepFrozen(ctx, spec.Right, spec.Epoch, spec.Attempt); err != nil {
		return err
	}
	failpoint.Hit("cluster.merge.kept")
	return m.TakeFrozen(spec.Attempt)
}

// keepFrozen waits until the attempt has frozen the local right replica and keeps its
// files. If it is thawed meanwhile, they are never used.
func (r *Replica) keepFrozen(ctx context.Context, id base.GroupID, epoch base.Epoch, attempt uint64) error {
	dir := r.frozenDir(epoch, attempt)
	var frozen *raftfsm.Machine
	if !handover.Kept(dir) {
		right, err := r.host.Sibling(id)
		if err != nil {
			return err
		}
		frozen = right.machine
		for h := frozen.Header(); h.Frozen != attempt; h = frozen.Header() {
			if frozen.WaitApplied(ctx, h.AppliedIndex+1) != nil {
				return fmt.Errorf("its replica of %s was not frozen in time: %w", id, base.ErrNotReady)
			}
		}
	}
	return r.node.WithHandovers(ctx, func() error {
		if frozen == nil { // the call that made it has finished by now
			return nil
		}
		return handover.Keep(r.node.opts.DataDir, dir, frozen)
	})
}

// absorb is the machine's OnAbsorb.
func (r *Replica) absorb(a raftfsm.Absorb, seal func(*raftfsm.Union) error) (engine.Store, func(engine.Store), error) {
	r.SpreadCommit()
	live, err := r.CurrentStore()
	if err != nil {
		return nil, nil, err
	}
	merged, err := r.sealedUnion(a, seal)
	if err != nil {
		return nil, nil, r.reopenIfPassing(err)
	}
	failpoint.Hit("cluster.merge.before-current")
	if err := r.SetCurrentStore(filepath.Base(merged.Store.Dir)); err != nil {
		return nil, nil, r.reopenIfPassing(errors.Join(err, merged.Store.Close()))
	}
	return merged.Store.Store, func(old engine.Store) {
		if err := r.stores().Discard(handover.Store{Store: old, Dir: filepath.Join(r.dir, live)}); err != nil {
			r.Logger.Warn("removing the replaced store", "error", err)
		}
	}, nil
}

func (r *Replica) sealedUnion(a raftfsm.Absorb, seal func(*raftfsm.Union) error) (*handover.Merged, error) {
	if m := r.reshaping.merging.Load(); m != nil {
		merged, err := m.Take(a.Attempt, seal)
		if r.endMerging(m); err == nil {
			return merged, nil
		}
		r.Logger.Warn("the prepared store of a merge cannot be used; building it again", "error", err)
	}
	kept := r.frozenDir(a.Epoch, a.Attempt)
	if !handover.Kept(kept) { // the replica was rebuilt since the freeze
		ctx, cancel := context.WithTimeout(r.Ctx, rescale.Timeout(r.node.opts.ElectionTimeout))
		defer cancel()
		if err := r.keepFrozen(ctx, a.Right, a.Epoch, a.Attempt); err != nil {
			return nil, fmt.Errorf("%w: the files of the frozen shard are not here: %w", base.ErrDamaged, err)
		}
	}
	merged, err := r.stores().MergeKept(r.Ctx, r.machine, kept, a.Attempt)
	if err != nil {
		return nil, err
	}
	if err := seal(merged.Union); err != nil {
		return nil, errors.Join(err, r.stores().Discard(merged.Store))
	}
	return merged, nil
}
