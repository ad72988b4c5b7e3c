package system

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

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
	dir    string
	logger hclog.Logger
	// reported has the ids of the damaged snapshots that List has logged.
	reported sync.Map
	// clusterVersion gates the checksum files; without it none is written.
	clusterVersion func() int
	// dueChecksum is the path of the newest snapshot's checksum file until it is written.
	dueChecksum atomic.Pointer[string]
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
	paths, err := leftovers(dir)
	if err != nil {
		return nil, err
	}
	remove := sync.OnceFunc(func() {
		for _, path := range paths {
			if err := os.RemoveAll(path); err != nil {
				logger.Warn("removing old snapshots", "error", err)
			}
		}
	})
	dir = filepath.Join(dir, "snapshots")
	return &systemSnapshots{FileSnapshotStore: files, dir: dir, logger: logger, removeLeftovers: remove}, nil
}

// leftovers returns what raft never removes: the snapshots of a generation's directory that a crash has left half
// written or half removed, and the directories of earlier generations.
func leftovers(dir string) (paths []string, _ error) {
	names, err := datadir.DirNames(filepath.Join(dir, "snapshots"))
	for _, name := range names {
		path := filepath.Join(dir, "snapshots", name)
		_, err := os.Stat(filepath.Join(path, "meta.json"))
		if strings.HasSuffix(name, ".tmp") || errors.Is(err, os.ErrNotExist) {
			paths = append(paths, path)
		}
	}
	own, badName := strconv.ParseUint(filepath.Base(dir), 10, 64)
	names, unlisted := datadir.DirNames(filepath.Dir(dir))
	for _, name := range names {
		if generation, err := strconv.ParseUint(name, 10, 64); err == nil && generation < own {
			paths = append(paths, filepath.Join(filepath.Dir(dir), name))
		}
	}
	return paths, errors.Join(err, badName, unlisted)
}

// Create implements raft.SnapshotStore.
func (s *systemSnapshots) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, configuration uint64, t raft.Transport) (raft.SnapshotSink, error) {
	// raft names a snapshot by its term, index and millisecond, and fails if that name is taken.
	name := fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli())
	if _, err := os.Stat(filepath.Join(s.dir, name)); err == nil {
		time.Sleep(time.Millisecond)
	}
	sink, err := s.FileSnapshotStore.Create(version, index, term, c, configuration, t)
	if err != nil {
		return nil, err
	}
	sum := checksumName(&raft.SnapshotMeta{
		Version: version, Index: index, Term: term, Configuration: c, ConfigurationIndex: configuration})
	return &systemSink{SnapshotSink: sink, store: s, checksum: sum}, nil
}

type systemSink struct {
	raft.SnapshotSink
	store    *systemSnapshots
	checksum string
	done     bool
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
	if err := k.store.removeDamaged(); err != nil {
		return errors.Join(fmt.Errorf("removing damaged snapshots of the system group: %w", err), k.Cancel())
	}
	if err := k.SnapshotSink.Close(); err != nil {
		return err
	}
	if err := vfs.OS.SyncDir(filepath.Join(k.store.dir, k.ID())); err != nil {
		return fmt.Errorf("making snapshot %s of the system group durable: %w", k.ID(), err)
	}
	path := filepath.Join(k.store.dir, k.ID(), k.checksum)
	k.store.dueChecksum.Store(&path)
	k.store.writeChecksum()
	k.store.removeLeftovers()
	return nil
}

func (s *systemSnapshots) CheckFiles(own raft.SnapshotMeta) error {
	st, err := os.Stat(filepath.Join(s.dir, own.ID, "state.bin"))
	if err == nil && st.Size() != own.Size {
		err = fmt.Errorf("snapshot %s has %d of %d bytes: %w", own.ID, st.Size(), own.Size, base.ErrCorrupt)
	}
	return err
}
