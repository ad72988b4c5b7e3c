package replica

import (
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/snapshot"
)

// The store of a replica is a function of its snapshot and its log, which is where
// it comes from when it cannot go on.
//
// A store that met a full disk is never trusted again (EN6): what it had not
// flushed by then is in the Raft log, so that its replica is closed and opened
// again, as a restart of the node would do, without one.

// markStale asks for the replica to be opened again, once.
func (r *Replica) markStale(why string) {
	if r.stale.CompareAndSwap(nil, &why) {
		r.Logger.Warn("the replica's store has to be opened again", "cause", why)
		r.node.opts.Metrics.Reopened.WithLabelValues(r.ID.String()).Inc()
		r.host.Notify()
	}
}

// findStale looks whether the store of a replica that nobody writes to has to be
// opened again.
func (r *Replica) findStale() {
	store, release, err := r.machine.Store()
	if err != nil {
		return
	}
	defer release()
	if s, ok := store.(interface{ Healthy() bool }); ok && s.Healthy() { // far cheaper than Stats
		return
	}
	if s := store.Stats(); s.Reopen {
		r.markStale(s.Failed)
	}
}

// EndStale closes the replica; its files stay as they are.
func (r *Replica) EndStale() error {
	if err := r.Shutdown(); err != nil {
		r.node.opts.Logger.Warn("closing a replica that is opened again", "group", r.ID.String(), "error", err)
	}
	return nil
}

// startAnew gives a replica whose store cannot be opened an empty one, and returns
// its name; cause is why. It does so only if the newest snapshot, whole to its last
// byte, and the log behind it have all that the store had: the restart rules then
// build the store of them (checkRestart). A replica has promised nothing by its
// store (W2), so that it stays the one it was: a power loss may spoil the stores of
// all replicas of a shard at once, since RocksDB reads no MANIFEST of which the last
// records reached the disk in another order than they were written in.
func (r *Replica) startAnew(cause error) (string, error) {
	index, first, err := r.rebuildable(0)
	if r.Ctx.Err() != nil {
		return "", fmt.Errorf("verifying the snapshot at %d: %w", index, r.Ctx.Err()) // the node stops: no damage
	} else if err != nil {
		return "", fmt.Errorf("%w; and it cannot be built again from what the replica has: %w", cause, err)
	}
	name, err := r.NextStore()
	if err != nil {
		return "", err
	}
	r.Logger.Warn("the store cannot be opened; it is built again from the replica's own snapshot and log",
		"cause", cause, "snapshot", index, "logFrom", first, "store", name)
	r.node.opts.Metrics.Rebuilt.WithLabelValues(r.ID.String()).Inc()
	failpoint.Hit("cluster.anew.before-current")
	if err := r.SetCurrentStore(name); err != nil {
		return "", errors.Join(err, cause)
	}
	failpoint.Hit("cluster.anew.after-current")
	return name, nil
}

// rebuildable checks that the newest snapshot is whole, and that with the log it has every
// entry up to applied. It returns the index of the snapshot and the first of the log.
func (r *Replica) rebuildable(applied uint64) (index, first uint64, _ error) {
	manifest, rmeta, files, err := r.snaps.Newest()
	if err != nil {
		return 0, 0, err
	}
	st, _ := r.Log.State()
	end := st.Last
	if manifest != nil {
		index, end = rmeta.Index, max(end, rmeta.Index, manifest.Index)
		if err := snapshot.Verify(r.Ctx, files, manifest); err != nil {
			return index, 0, fmt.Errorf("the snapshot at %d: %w", index, err)
		}
	}
	if st.First > index+1 || end < applied {
		return index, 0, fmt.Errorf("the log starts at %d, the newest snapshot ends at %d: %w",
			st.First, index, base.ErrDamaged)
	}
	return index, st.First, nil
}

// NextStore is the name of the store that is made next beside the live one, by a
// snapshot, a rollback, or anew: one that no store of the replica has. What a crash
// leaves of it goes when the replica is opened (removeOldStores).
func (r *Replica) NextStore() (string, error) {
	names, err := datadir.DirNames(r.dir)
	if err != nil {
		return "", fmt.Errorf("looking for stores: %w", err)
	}
	var newest uint64
	for _, name := range names {
		if n, ok := storeNumber(name); ok {
			newest = max(newest, n)
		}
	}
	for { // a merge may have taken a name whose directory is not there yet
		last := r.lastStore.Load()
		if next := max(newest, last) + 1; r.lastStore.CompareAndSwap(last, next) {
			return fmt.Sprintf("store-%d", next), nil
		}
	}
}
