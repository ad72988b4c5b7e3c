package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/sweeper"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/accel"
)

// How a replica gives space back to the disk. Removed rows are in three places: the store's files, the
// snapshot that links to those, and the log.

const (
	// reclaimedLogBytes is how much of the log stays, unless a follower that answers needs more.
	reclaimedLogBytes = 256 << 10
	// longLogBytes is from where a log is worth a cut.
	longLogBytes = 8 * reclaimedLogBytes
	// laterCuts is how often a log is cut again that a follower has kept long.
	laterCuts = 12
)

// reclaiming is held by whoever looks for space or frees it.
type reclaiming struct {
	sync.Mutex
	waste    sweeper.Waste
	lookedAt time.Time
	cutsLeft int
	// logWasShort is of the last look.
	logWasShort bool
}

// checkSpace starts a look for space that can be freed. The check loop of every replica calls it.
func (r *Replica) checkSpace() {
	if !r.reclaiming.TryLock() {
		return
	}
	defer r.reclaiming.Unlock()
	if time.Since(r.reclaiming.lookedAt) < levelLooks*r.node.opts.CheckInterval {
		return
	}
	r.reclaiming.lookedAt = time.Now()
	r.Spawn(func() {
		r.reclaiming.Lock()
		defer r.reclaiming.Unlock()
		// A quiet shard takes no further snapshot, which would remove one that a peer was fetching.
		if err := r.snaps.Reap(); err != nil {
			r.Logger.Debug("removing old snapshots", "error", err)
		}
		if err := r.freeWaste(); err != nil && r.Ctx.Err() == nil {
			r.Logger.Warn("freeing the space of removed data", "error", r.Suspect(err))
		}
	})
}

func (r *Replica) freeWaste() error {
	free, short := r.host.DiskRoom()
	if !short && sweeper.Count(r.machine.Header()) == 0 {
		return nil
	}
	logIsShort := r.Log.Bytes() <= longLogBytes
	if logIsShort && !r.reclaiming.logWasShort { // a snapshot from the leader may have replaced it
		r.node.opts.Log.Shrink(int64(free / 4))
	}
	r.reclaiming.logWasShort = logIsShort
	stored, err := r.storedBytes()
	if err != nil {
		return err
	}
	v, err := r.machine.View()
	if err != nil {
		return err
	}
	due, err := r.reclaiming.waste.Look(v, stored, short)
	v.Close()
	switch kept := r.keptBytes.Load(); {
	case err != nil:
		return err
	case len(due) > 0, short && r.Log.Bytes() > kept+longLogBytes:
		r.reclaiming.cutsLeft = laterCuts
	case r.reclaiming.cutsLeft > 0 && kept > longLogBytes:
		if slow, polled := r.slowest(); polled && r.Log.BytesFrom(slow+1) > reclaimedLogBytes {
			return nil // a cut would keep as much again
		}
		r.reclaiming.cutsLeft--
	default:
		r.reclaiming.cutsLeft = 0
		return nil
	}
	if _, err := r.reclaim(r.Ctx, due); err != nil {
		return err
	}
	stored, err = r.storedBytes()
	for _, id := range due {
		r.reclaiming.waste.Compacted(id, stored[id])
	}
	return err
}

// storedBytes has the bytes of each family in files and in memory.
func (r *Replica) storedBytes() (map[engine.FamilyID]uint64, error) {
	store, release, err := r.machine.Store()
	if err != nil {
		return nil, err
	}
	defer release()
	stats, stored := store.Stats(), map[engine.FamilyID]uint64{}
	for id, files := range stats.ByFamilyBytes {
		stored[id] = files + unflushed(store, &stats, id)
	}
	return stored, nil
}

func unflushed(store engine.Store, stats *engine.Stats, id engine.FamilyID) uint64 {
	if cached, ok := store.(*accel.Store); ok {
		return stats.ByFamilyMemtableBytes[id] + cached.PendingBytes(id)
	}
	return stats.ByFamilyMemtableBytes[id]
}

// reclaim compacts some families, replaces the snapshot and cuts the log. On a nearly full disk it does so
// in rounds, each of which makes room for the next. The caller holds r.reclaiming.
func (r *Replica) reclaim(ctx context.Context, families []engine.FamilyID) (*Sizes, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(r.Ctx, cancel)()
	select { // one replica at a time, so that the room that it has seen is still there
	case r.node.reclaiming <- struct{}{}:
		defer func() { <-r.node.reclaiming }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if len(families) > 0 {
		r.closeMarkViews(ctx)
	}
	var all *Sizes
	for {
		round, err := r.compactFamilies(ctx, families)
		if round == nil || err != nil && !errors.Is(err, syscall.ENOSPC) {
			return nil, err
		}
		if err := r.replaceSnapshotAndLog(ctx); err != nil {
			return nil, err
		}
		all = &Sizes{A: cmp.Or(all, round).A, B: round.B}
		switch stuck := round.B+reclaimedLogBytes > round.A; {
		case err == nil, stuck && all.B+reclaimedLogBytes <= all.A: // the rest would only be rewritten
			return all, nil
		case stuck:
			return nil, errNoRoom(err.Error())
		}
	}
}

func errNoRoom(why string) error {
	return &base.Error{Cause: base.ErrDiskFull, Ordinal: -1,
		Hint: "the disk has no room for a compaction (" + why + "); free some space, or drop a state"}
}

// compactFamilies returns the store's size before and after, also if a compaction fails.
func (r *Replica) compactFamilies(ctx context.Context, families []engine.FamilyID) (*Sizes, error) {
	store, release, err := r.machine.Store()
	if err != nil {
		return nil, err
	}
	defer release()
	// A flush that meets the end of the disk stops the store. It leaves out rows of dropped partitions.
	stats, need := store.Stats(), uint64(0)
	for id := range stats.ByFamilyBytes {
		need += min(unflushed(store, &stats, id), r.reclaiming.waste.Live(id))
	}
	if free, short := r.host.DiskRoom(); short && free < need {
		return nil, errNoRoom(fmt.Sprintf("%d bytes are free, %d may be needed", free, need))
	}
	if err := store.Flush(); err != nil {
		return nil, err
	}
	if err := r.publishHorizons(); err != nil {
		return nil, err
	}
	sizes := &Sizes{A: store.Stats().DiskBytes}
	var failed error
	if expirer, ok := store.(engine.Expirer); ok {
		for _, id := range families { // one that does not fit must not keep the others from making room
			if err := expirer.DropExpired(ctx, id); !errors.Is(err, base.ErrNotFound) {
				failed = cmp.Or(failed, err)
			}
		}
	}
	sizes.B = store.Stats().DiskBytes
	return sizes, failed
}

func (r *Replica) replaceSnapshotAndLog(ctx context.Context) error {
	for !r.snapping.CompareAndSwap(false, true) {
		select {
		case <-time.After(r.node.opts.CheckInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer r.snapping.Store(false)
	if _, err := r.takeSnapshot(ctx, min(reclaimedLogBytes, r.node.opts.LogKeepBytes)); err != nil {
		return err
	}
	r.keptBytes.Store(r.Log.Bytes())
	r.node.opts.Remover.Await(ctx)
	free, _ := r.host.DiskRoom()
	r.node.opts.Log.Shrink(int64(free / 4))
	return nil
}

// compactOnFullDisk is Compact where its new files would not fit beside the old ones.
func (r *Replica) compactOnFullDisk(ctx context.Context) (*Sizes, error) {
	r.reclaiming.Lock()
	defer r.reclaiming.Unlock()
	stored, err := r.storedBytes()
	if err != nil {
		return nil, err
	}
	return r.reclaim(ctx, slices.Sorted(maps.Keys(stored)))
}
