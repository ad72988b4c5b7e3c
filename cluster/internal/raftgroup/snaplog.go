package raftgroup

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/internal/base"
)

// This file keeps a group's log consistent with its snapshots.

// logFloorKey holds the index of the snapshot that last replaced the whole log.
// Without it, a replica that lost this snapshot would pass for a new one, and
// vote as if it had never acknowledged anything.
const logFloorKey = "LogFloor"

// startedRaft returns nil while raft is starting.
func (g *Group) startedRaft() *raft.Raft {
	g.life.Lock()
	defer g.life.Unlock()
	if !g.life.started {
		return nil
	}
	return g.Raft
}

// restoredIndex is how far the newest snapshot counts; 0 without one. raft stores
// a received snapshot before it restores it, and keeps it if that fails. Its
// applied index moves only on success.
func (g *Group) restoredIndex(snaps raft.SnapshotStore) (uint64, error) {
	own, err := g.newestSnapshot(snaps)
	if r := g.startedRaft(); r != nil {
		return min(own.Index, r.AppliedIndex()), err
	}
	return own.Index, err // restored when the replica was opened
}

// newestSnapshot returns the zero value if there is none.
func (g *Group) newestSnapshot(snaps raft.SnapshotStore) (raft.SnapshotMeta, error) {
	own, err := snaps.List()
	if err != nil {
		return raft.SnapshotMeta{}, fmt.Errorf("listing the snapshots of %s: %w", g.ID, err)
	}
	if len(own) == 0 {
		return raft.SnapshotMeta{}, nil
	}
	return *own[0], nil
}

func (g *Group) logBounds() (first, last uint64, err error) {
	if first, err = g.Log.FirstIndex(); err == nil {
		last, err = g.Log.LastIndex()
	}
	return first, last, err
}

// coveringSnapshot returns the newest snapshot, or base.ErrDamaged if entries
// were cut from the log that it does not cover.
func (g *Group) coveringSnapshot(snaps raft.SnapshotStore) (own raft.SnapshotMeta, err error) {
	floor, err := g.Log.GetUint64([]byte(logFloorKey))
	if err != nil && err.Error() != base.ErrNotFound.Error() {
		return own, err
	}
	first, err := g.Log.FirstIndex()
	if err != nil {
		return own, err
	}
	floor = max(floor+1, first) - 1
	if own, err = g.newestSnapshot(snaps); err == nil && own.Index < floor {
		err = fmt.Errorf("the snapshot that replaced the log up to entry %d is gone: %w", floor, base.ErrDamaged)
	}
	return own, err
}

// alignLog runs before raft starts. It drops a log that contradicts the newest
// snapshot, which an interrupted installation leaves behind.
func (g *Group) alignLog(snaps raft.SnapshotStore) error {
	own, err := g.coveringSnapshot(snaps)
	if err != nil || own.Index == 0 {
		return err
	}
	first, last, err := g.logBounds()
	if err != nil || first > own.Index {
		return err
	}
	if last >= own.Index {
		var e raft.Log
		if err := g.Log.GetLog(own.Index, &e); err != nil || e.Term == own.Term {
			return err
		}
	}
	if err := g.Log.SetUint64([]byte(logFloorKey), own.Index); err != nil || last == 0 {
		return err
	}
	return g.Log.DeleteRange(first, last)
}

// snapshotLogs is the log as raft sees it.
type snapshotLogs struct {
	quietLogs
	snaps raft.SnapshotStore
}

// GetLog works around hashicorp/raft issue 697. After raft installs a snapshot
// it empties the log but remembers the old last index. If that lies beyond the
// snapshot, it wants to compare the next entry with one that is gone, and refuses
// every append. An entry of term 0 conflicts with any, so raft replaces the tail
// and corrects its last index.
func (l snapshotLogs) GetLog(index uint64, out *raft.Log) error {
	err := l.quietLogs.GetLog(index, out)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	r := l.g.startedRaft()
	if last, lerr := l.LastIndex(); lerr == nil && last == 0 && r != nil && index == r.AppliedIndex()+1 &&
		calledBy("(*Raft).appendEntries") && !calledBy("(*Raft).processLogs") {
		*out = raft.Log{Index: index, Type: raft.LogNoop}
		return nil
	}
	return err
}

// DeleteRange records the log's floor before the log becomes empty.
func (l snapshotLogs) DeleteRange(lo, hi uint64) error {
	first, last, err := l.g.logBounds()
	if err == nil && lo <= first && hi >= last {
		// Snapshots that cannot be listed are repaired by watchSnapshot.
		if floor, lerr := l.g.restoredIndex(l.snaps); lerr == nil && floor > 0 {
			err = l.g.Guard.SetUint64([]byte(logFloorKey), floor)
		}
	}
	if err != nil || last == 0 {
		return err
	}
	return l.quietLogs.DeleteRange(lo, hi)
}

// Reloadable is the raft setting that keeps about keep bytes of log behind a
// snapshot.
func (g *Group) Reloadable(log *raftlog.GroupLog, keep uint64) raft.ReloadableConfig {
	rc := g.Raft.ReloadableConfig()
	last, err := log.LastIndex()
	if cut := log.IndexForBytes(keep); err == nil && last >= cut {
		rc.TrailingLogs = last - cut
	}
	return rc
}
