package raftgroup

import (
	"errors"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
)

// checkedSnapshots is a snapshot store that can tell cheaply, by names and sizes,
// whether a snapshot's files are there.
type checkedSnapshots interface {
	raft.SnapshotStore
	CheckFiles(raft.SnapshotMeta) error
}

// snapshotLoss says what is lost of the newest snapshot, or returns nil.
func (g *Group) snapshotLoss(snaps checkedSnapshots) (err error) {
	for range 2 { // a newer snapshot may replace the one being checked
		var own raft.SnapshotMeta
		if own, err = g.coveringSnapshot(snaps); err == nil && own.Index > 0 {
			err = snaps.CheckFiles(own)
		}
		err = datadir.MissingAsCorrupt(err)
		lost := errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged)
		if !lost || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
			return nil
		}
	}
	return err
}

// watchSnapshot replaces a lost snapshot of a running replica, which could
// otherwise not bring a follower up to date. If a new snapshot does not help, it
// calls giveUp, which may be nil.
func (g *Group) watchSnapshot(snaps checkedSnapshots, giveUp func(error)) {
	for range Ticks(g.Ctx, g.opts.SnapshotCheckInterval) {
		loss := g.snapshotLoss(snaps)
		if loss == nil {
			continue
		}
		g.Logger.Warn("files of the newest snapshot are lost; taking a new one", "cause", loss)
		err := g.AwaitIn(g.Ctx, g.Raft.Snapshot())
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			continue // raft needs one entry since its start, and a new leader writes one
		}
		if loss = g.snapshotLoss(snaps); loss != nil && giveUp != nil && g.Ctx.Err() == nil {
			giveUp(errors.Join(loss, err))
		}
	}
}
