package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// This file finds and repairs the loss of a replica's files.

// missingAsCorrupt classifies a missing file as corruption: no retry brings it back.
func missingAsCorrupt(err error) error {
	for _, missing := range []error{fs.ErrNotExist, base.ErrNotFound, syscall.ENOTDIR, syscall.EISDIR} {
		if errors.Is(err, missing) {
			return fmt.Errorf("%w: %w", base.ErrCorrupt, err)
		}
	}
	return err
}

// rebuildStore builds the store from the replica's own snapshot, which may have
// been damaged together with the store.
func (r *replica) rebuildStore(manifest *snapshot.Manifest, files string) error {
	if err := snapshot.Verify(r.ctx, files, manifest); err != nil {
		return fmt.Errorf("rebuilding the store from the snapshot at %d: %w", manifest.Index, missingAsCorrupt(err))
	}
	return r.installStore(manifest, files)
}

// checkedSnapshots is a snapshot store that can tell cheaply, by names and sizes,
// whether a snapshot's files are there.
type checkedSnapshots interface {
	raft.SnapshotStore
	checkFiles(raft.SnapshotMeta) error
}

func (s *snapStore) checkFiles(own raft.SnapshotMeta) error {
	m, err := s.readMeta(own.ID)
	if err != nil {
		return err
	}
	manifest, _, files, err := s.load(m)
	if err != nil {
		return err
	}
	return checkSizes(files, manifest)
}

func (s *systemSnapshots) checkFiles(own raft.SnapshotMeta) error {
	st, err := os.Stat(filepath.Join(s.dir, own.ID, "state.bin"))
	if err == nil && st.Size() != own.Size {
		err = fmt.Errorf("snapshot %s has %d of %d bytes: %w", own.ID, st.Size(), own.Size, base.ErrCorrupt)
	}
	return err
}

// snapshotLoss says what is lost of the newest snapshot, or returns nil.
func (g *group) snapshotLoss(snaps checkedSnapshots) (err error) {
	for range 2 { // a newer snapshot may replace the one being checked
		var own raft.SnapshotMeta
		if own, err = g.coveringSnapshot(snaps); err == nil && own.Index > 0 {
			err = snaps.checkFiles(own)
		}
		err = missingAsCorrupt(err)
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
func (g *group) watchSnapshot(snaps checkedSnapshots, giveUp func(error)) {
	tick := time.NewTicker(g.opts.SnapshotCheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-g.ctx.Done():
			return
		case <-tick.C:
		}
		loss := g.snapshotLoss(snaps)
		if loss == nil {
			continue
		}
		g.logger.Warn("files of the newest snapshot are lost; taking a new one", "cause", loss)
		err := g.awaitIn(g.ctx, g.raft.Snapshot())
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			continue // raft needs one entry since its start, and a new leader writes one
		}
		if loss = g.snapshotLoss(snaps); loss != nil && giveUp != nil && g.ctx.Err() == nil {
			giveUp(errors.Join(loss, err))
		}
	}
}
