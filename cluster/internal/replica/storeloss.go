package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/cluster/internal/handover"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// RepairStore looks whether files of the live store were deleted, and returns that as loss. If the
// replica's snapshot and log have all that the store had, the replica is opened again, which builds
// the store of them. Otherwise err says why not: only this process still has the data.
func (r *Replica) RepairStore() (loss, err error) {
	if loss = r.storeLoss(); loss == nil {
		return nil, nil
	}
	applied, _ := r.machine.Applied()
	if _, _, err := r.rebuildable(applied); r.Ctx.Err() != nil {
		return nil, nil
	} else if err != nil {
		return loss, fmt.Errorf("shard %s: %w; and it cannot be built again: %w", r.ID, loss, err)
	}
	r.markStale(loss.Error())
	return loss, nil
}

// stoppedByLoss leaves a state machine that has failed on a missing file to RepairStore. Marking the
// replica damaged would give up a snapshot and a log that may be whole, on all nodes at once.
func (r *Replica) stoppedByLoss() bool {
	if r.machine == nil {
		return false // it is being opened
	}
	loss := r.storeLoss()
	if loss != nil {
		r.lostFiles.Store(&loss)
		r.node.opts.FilesLost()
	}
	return loss != nil || r.Stale()
}

// isMissingPath recognizes a loss that an engine has met outside its own files, and calls a failed disk.
func isMissingPath(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

func (r *Replica) storeLoss() error {
	if r.Stale() || r.Damaged() {
		return nil // its store is given up already
	}
	if loss := r.lostFiles.Load(); loss != nil {
		return *loss
	}
	store, release, err := r.machine.Store()
	if err != nil {
		return nil
	}
	defer release()
	loss := missingFiles(store)
	if loss == nil {
		return nil
	}
	// The files of a store that was replaced meanwhile, or of a replica that has left, are removed.
	live, releaseLive, err := r.machine.Store()
	if err != nil {
		return nil
	}
	defer releaseLive()
	if live != store || r.Ctx.Err() != nil {
		return nil
	}
	return loss
}

func missingFiles(store engine.Store) error {
	if c, ok := store.(engine.FileChecker); ok {
		if err := c.CheckFiles(); errors.Is(err, base.ErrCorrupt) {
			return err
		}
	}
	return nil
}

// SaveStore writes all that the replica has applied into another data directory, at its usual
// place there. It reads a store whose files are gone through those that are still open.
func (r *Replica) SaveStore(dataDir string) error {
	place, err := filepath.Rel(r.node.opts.DataDir, r.dir)
	if err != nil {
		return err
	}
	dir := filepath.Join(dataDir, place)
	if err := datadir.MakeDirs(dataDir, dir); err != nil {
		return err
	}
	store, release, err := r.machine.Store()
	if err != nil {
		return err
	}
	defer release()
	name := "store-1"
	if missingFiles(store) != nil || store.Checkpoint(filepath.Join(dir, name)) != nil {
		name = "store-2"
		if err := handover.CopyContent(store, r.node.opts.Driver, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return datadir.WriteFileDurably(filepath.Join(dir, currentFile), []byte(name+"\n"))
}
