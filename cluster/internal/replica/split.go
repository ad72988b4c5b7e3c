package replica

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// A replica's part of a split (docs/rescale-protocols.md).

// childTerm is the term of a child's first snapshot.
const childTerm = 1

// splitDir is where a parent leaves its files for a child.
func (n *Manager) splitDir(child base.GroupID) string {
	return filepath.Join(n.ShardDir(child), "split")
}

// warm flushes and hashes the files, so that the split has only the newest writes left to
// flush and hash. It reports whether that has succeeded once for the operation.
func (r *Replica) warm(ctx context.Context, operation uint64) (bool, error) {
	return r.prepare(ctx, &r.reshaping.warming, operation, func() error {
		if err := r.hashFiles(); err != nil {
			return err
		}
		return r.hashFiles() // what was written during the first round
	})
}

func (r *Replica) hashFiles() error {
	dir := filepath.Join(r.snaps.Incoming(), "tmp-warm")
	err := handover.Checkpoint(r.machine, dir)
	if err == nil {
		_, err = r.snaps.Describe(r.Ctx, dir)
	}
	return errors.Join(r.Suspect(err), os.RemoveAll(dir))
}

// keepForChild is the machine's OnSplit.
func (r *Replica) keepForChild(s raftfsm.Split) error {
	r.SpreadCommit()
	r.noteSplit(s.Child)
	err := r.node.WithHandovers(r.Ctx, func() error {
		return handover.Keep(r.node.opts.DataDir, r.node.splitDir(s.Child), r.machine)
	})
	failpoint.Hit("cluster.split.kept")
	r.host.Notify()
	return r.reopenIfPassing(err)
}

// AwaitsParent reports whether a child's replica should start later, because its local
// parent will leave it the files.
func (n *Manager) AwaitsParent(v *meta.View, rec *meta.Shard) bool {
	self := rec.On(n.opts.NodeID)
	if rec.Origin == nil || self == nil || self.Generation != 1 || n.host.Generation(rec.ID) != 0 {
		return false
	}
	if parent := v.Shard(rec.Origin.Parent); parent == nil || parent.On(n.opts.NodeID) == nil {
		return false
	}
	parent, err := n.host.Sibling(rec.Origin.Parent)
	if errors.Is(err, base.ErrDamaged) {
		return false
	}
	if err == nil {
		// Once the split is done a quorum has the child's data, and the child need not
		// share the fate of a parent without a leader.
		silence, _ := parent.lag.heard.Age(time.Now())
		leaderless := parent.LeaderNode() == "" && silence > leaderPatience*n.opts.ElectionTimeout && !splitRuns(v, rec.ID)
		if leaderless || parent.Damaged() || parent.machine.Header().Epoch >= rec.Origin.Epoch {
			return false
		}
	}
	return !handover.Kept(n.splitDir(rec.ID))
}

func splitRuns(v *meta.View, child base.GroupID) bool {
	for _, op := range v.RunningRescales() {
		if op.Kind == meta.OperationSplit && op.Right == child {
			return true
		}
	}
	return false
}

// startsFromParent reports whether the replica has not begun and has its parent's files.
func (r *Replica) startsFromParent(rec *meta.Shard) (bool, error) {
	if rec.Origin == nil || r.generation != 1 || r.Guard.HighestTerm() > childTerm || !handover.Kept(r.node.splitDir(r.ID)) {
		return false, nil
	}
	own, err := r.snaps.List()
	return err == nil && len(own) == 0, err
}

// checkNotParent closes a child's store that is still the parent's copy, as cluster version
// 3 left it on the memory engine until the first flush. The child's snapshot has the data.
func (r *Replica) checkNotParent(rec *meta.Shard) error {
	if h := r.machine.Header(); rec.Origin == nil || h.Birth == 0 || h.Group != rec.Origin.Parent {
		return nil
	}
	r.closeStore()
	r.machine = nil
	return fmt.Errorf("the store is still that of the parent %s: %w", rec.Origin.Parent, base.ErrCorrupt)
}

// openChild makes the parent's files the replica's first store and snapshot. A crash
// before the snapshot is there starts it over.
func (r *Replica) openChild(rec *meta.Shard) error {
	if parent, err := r.host.Sibling(rec.Origin.Parent); err == nil {
		r.snaps.Hashes = parent.snaps.Hashes
	}
	if err := r.removeOldStores(""); err != nil {
		return err
	}
	store, err := r.stores().Open(func(dir string) error { return handover.Link(r.node.splitDir(r.ID), dir) })
	if err != nil {
		return err
	}
	o := rec.Origin
	header, err := raftfsm.BecomeChild(store.Store, raftfsm.Child{Parent: o.Parent, Birth: rec.Birth, Index: o.Index, Term: childTerm,
		Split: raftfsm.Split{Epoch: o.Epoch, At: keygroup.Group(rec.Lo), Child: r.ID}})
	cut := filepath.Join(r.snaps.Incoming(), "tmp-child")
	if err == nil {
		err = store.Flush() // a checkpoint does not make the store itself durable
	}
	if err == nil {
		err = store.Checkpoint(cut)
	}
	if err == nil {
		failpoint.Hit("cluster.split.before-snapshot")
		err = backup.FirstSnapshot(r.Ctx, &r.Group, r.snaps, cut, backup.ManifestOf(header, r.node.opts.Driver.Name()), o.Voters)
	}
	if err == nil {
		failpoint.Hit("cluster.split.before-current")
		err = r.SetCurrentStore(filepath.Base(store.Dir))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("starting %s from %s: %w", r.ID, o.Parent, err), store.Close())
	}
	return r.adoptStore(store.Store)
}
