package system

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

// retainSystemSnapshots is how many snapshots of the system group are kept.
const retainSystemSnapshots = 2

// systemSnapshots is raft's file store made durable. It syncs the files of a
// snapshot and the directory above, but not the directory that has the files'
// names: after a power loss the newest snapshot may be an empty directory, and the
// log that it replaced is cut.
type systemSnapshots struct {
	*raft.FileSnapshotStore
	dir string
	// removeLeftovers is called when a new snapshot is durable.
	removeLeftovers func()
}

func openSystemSnapshots(root, dir string, logger hclog.Logger) (*systemSnapshots, error) {
	if err := datadir.MakeDirs(root, filepath.Join(dir, "snapshots")); err != nil {
		return nil, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, retainSystemSnapshots, logger)
	if err != nil {
		return nil, err
	}
	dir = filepath.Join(dir, "snapshots")
	names, err := leftovers(dir)
	if err != nil {
		return nil, err
	}
	return &systemSnapshots{FileSnapshotStore: files, dir: dir, removeLeftovers: sync.OnceFunc(func() {
		for _, name := range names {
			if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
				logger.Warn("removing what a crash left of a snapshot", "error", err)
			}
		}
	})}, nil
}

// leftovers are the snapshots that a crash has left half written or half removed. raft never removes those, and
// warns of them whenever it lists the others.
func leftovers(dir string) ([]string, error) {
	names, err := datadir.DirNames(dir)
	return slices.DeleteFunc(names, func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name, "meta.json"))
		return !strings.HasSuffix(name, ".tmp") && !errors.Is(err, os.ErrNotExist)
	}), err
}

// Create implements raft.SnapshotStore.
func (s *systemSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, configuration uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, c, configuration, t)
	if err != nil {
		return nil, err
	}
	return &systemSink{SnapshotSink: sink, dir: s.dir, durable: s.removeLeftovers}, nil
}

type systemSink struct {
	raft.SnapshotSink
	dir     string
	done    bool
	durable func()
}

// Cancel drops the snapshot.
func (k *systemSink) Cancel() error {
	k.done = true
	return k.SnapshotSink.Cancel()
}

// Close publishes the snapshot and makes the names of its files durable. raft cuts
// the log only after it.
func (k *systemSink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	if err := k.SnapshotSink.Close(); err != nil {
		return err
	}
	if err := vfs.OS.SyncDir(filepath.Join(k.dir, k.ID())); err != nil {
		return fmt.Errorf("making snapshot %s of the system group durable: %w", k.ID(), err)
	}
	k.durable()
	return nil
}

func (s *systemSnapshots) CheckFiles(own raft.SnapshotMeta) error {
	st, err := os.Stat(filepath.Join(s.dir, own.ID, "state.bin"))
	if err == nil && st.Size() != own.Size {
		err = fmt.Errorf("snapshot %s has %d of %d bytes: %w", own.ID, st.Size(), own.Size, base.ErrCorrupt)
	}
	return err
}
