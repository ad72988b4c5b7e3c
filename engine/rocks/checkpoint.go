package rocks

// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"unsafe"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/internal/durable"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// makingSuffix ends the name of a checkpoint that is not complete.
const makingSuffix = ".making"

// BeginCheckpoint implements engine.Store. It flushes and links the files, and leaves the
// syncs to finish, because the writer waits meanwhile.
func (s *Store) BeginCheckpoint(dir string) (func() error, error) {
	if err := s.checkpoint(dir, func(string) error { return nil }); err != nil {
		return nil, err
	}
	return func() error {
		err := sealCheckpoint(dir)
		if err == nil {
			err = durable.SyncDir(filepath.Dir(dir))
		}
		return s.checkpointError(dir, err)
	}, nil
}

// Checkpoint implements engine.Store. SST files are hard-linked, so dir must be
// on the store's volume.
func (s *Store) Checkpoint(dir string) error {
	if err := s.checkpoint(dir, sealCheckpoint); err != nil {
		return err
	}
	return s.checkpointError(dir, durable.SyncDir(filepath.Dir(dir)))
}

func (s *Store) checkpointError(dir string, err error) error {
	if err != nil {
		return fmt.Errorf("making checkpoint %s of store %s: %w", dir, s.dir, err)
	}
	return nil
}

// checkpoint makes the directory under another name, calls prepare with it, and renames it.
func (s *Store) checkpoint(dir string, prepare func(making string) error) (err error) {
	if err := s.enter("making checkpoint"); err != nil {
		return err
	}
	defer s.gate.leave()
	defer func() { err = s.checkpointError(dir, err) }()
	making, err := clearFor(dir)
	if err != nil {
		return err
	}
	if err = s.orReopen(s.linkFiles(making)); err == nil {
		failpoint.Hit("rocks.checkpoint.files-linked")
		s.startUpkeep()
		err = prepare(making)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(making))
	}
	failpoint.Hit("rocks.checkpoint.before-rename")
	if err := os.Rename(making, dir); err != nil {
		return errors.Join(fmt.Errorf("%w: %w", base.ErrDiskFailed, err), os.RemoveAll(making))
	}
	return nil
}

// clearFor returns the temporary name of a new checkpoint, under which nothing exists.
func clearFor(dir string) (making string, err error) {
	if _, err := os.Lstat(dir); err == nil {
		return "", fmt.Errorf("it exists: %w", base.ErrConflict)
	} else if !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("%w: %w", base.ErrDiskFailed, err)
	}
	if err := durable.Mkdir(filepath.Dir(dir)); err != nil {
		return "", err
	}
	if err := failpoint.Err("rocks.checkpoint.begin"); err != nil {
		return "", err
	}
	making = dir + makingSuffix
	// RocksDB itself works in a directory with a further suffix.
	for _, left := range []string{making, making + ".tmp"} {
		if err := os.RemoveAll(left); err != nil {
			return "", fmt.Errorf("removing what a crash left: %w: %w", base.ErrDiskFailed, err)
		}
	}
	return making, nil
}

// sealCheckpoint makes the content of a checkpoint durable, and then writes its marker.
func sealCheckpoint(dir string) error {
	files, err := os.ReadDir(dir)
	for i := 0; i < len(files) && err == nil; i++ {
		if name := files[i].Name(); !strings.HasSuffix(name, ".sst") { // the store has synced those
			err = syncFile(filepath.Join(dir, name))
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %w", base.ErrDiskFailed, err)
	}
	if err := durable.SyncDir(dir); err != nil {
		return err
	}
	return engine.WriteMarker(dir, marker)
}

func syncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// withoutSyncs calls do, in which RocksDB syncs nothing whose path starts with dir.
func withoutSyncs(dir string, do func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	path := C.CString(dir)
	defer C.free(unsafe.Pointer(path))
	C.ks_skip_syncs_under(path)
	defer C.ks_skip_syncs_under(nil)
	return do()
}

// linkFiles flushes and creates a RocksDB checkpoint in dir, which it does not sync.
func (s *Store) linkFiles(dir string) error {
	checkpoint, err := s.db.NewCheckpoint()
	if err != nil {
		return classify(err)
	}
	defer checkpoint.Destroy()
	s.flushing.Lock()
	defer s.flushing.Unlock()
	// Flush most data while writes continue, so that the writer waits only briefly.
	if err := s.flushLocked(); err != nil {
		return err
	}
	s.writer.Lock()
	defer s.writer.Unlock()
	// Flush the rest too. The checkpoint's own flush would wait out a write stall (RO9).
	if err := s.flushLocked(); err != nil {
		return err
	}
	create := func() error { return withoutSyncs(dir, func() error { return checkpoint.CreateCheckpoint(dir, 0) }) }
	if err := s.whileWaking(wakeEvery, create); err != nil {
		return classify(err)
	}
	if err := s.failed(); err != nil {
		return err
	}
	return s.checkFlushed()
}

// checkFlushed fails if a memtable holds entries. The caller holds the writer's lock.
func (s *Store) checkFlushed() error {
	live, release := s.holdFamilies()
	defer release()
	for _, f := range live {
		for _, name := range []string{propActiveEntries, propImmutableMemtables} {
			if n := s.db.GetPropertyCF(name, f.handle); n != "0" {
				return fmt.Errorf("a flush left %s at %q in family %d: %w", name, n, f.id, base.ErrInternal)
			}
		}
	}
	return nil
}
