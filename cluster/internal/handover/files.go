package handover

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/vfs"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// Kept reports whether Keep has made dir. If that cannot be told, it counts as there.
func Kept(dir string) bool {
	_, err := os.Stat(dir)
	return !errors.Is(err, os.ErrNotExist)
}

// Remains returns dir if Keep has made it, and what a crash has left of an attempt to.
func Remains(dir string) (found []string) {
	names, _ := datadir.DirNames(filepath.Dir(dir)) // the caller looks again
	for _, name := range names {
		if stem, _, _ := strings.Cut(name, "."); stem == filepath.Base(dir) {
			found = append(found, filepath.Join(filepath.Dir(dir), name))
		}
	}
	return found
}

// Keep makes dir, below the data directory, a durable checkpoint of a machine's store,
// unless it is one already (HO1).
func Keep(dataDir, dir string, m *raftfsm.Machine) error {
	if !Kept(dir) {
		if err := datadir.MakeDirs(dataDir, filepath.Dir(dir)); err != nil {
			return err
		}
		if err := os.RemoveAll(dir + ".tmp"); err != nil {
			return err
		}
		if err := Checkpoint(m, dir+".tmp"); err != nil {
			return err
		}
		if err := os.Rename(dir+".tmp", dir); err != nil {
			return err
		}
	}
	return vfs.OS.SyncDir(filepath.Dir(dir))
}

// Checkpoint writes a checkpoint of a machine's store to dir.
func Checkpoint(m *raftfsm.Machine, dir string) error {
	store, release, err := m.Store()
	if err != nil {
		return err
	}
	defer release()
	return store.Checkpoint(dir)
}

// Link makes dir a copy of a kept checkpoint that can be opened.
func Link(kept, dir string) error {
	names, err := datadir.DirNames(kept)
	if err != nil {
		return err
	}
	var files snapshot.Manifest
	for _, name := range names {
		files.Files = append(files.Files, snapshot.File{Name: name})
	}
	return snapshot.Link(dir, kept, &files)
}

// TailFiles makes files in dir that have no name, so that a crash leaves none of their contents behind.
func TailFiles(dir string) func() (raftfsm.TailFile, error) {
	return func() (raftfsm.TailFile, error) {
		file, err := os.CreateTemp(dir, "tail-*.tmp")
		if err != nil {
			return nil, err
		}
		if err := os.Remove(file.Name()); err != nil {
			return nil, errors.Join(err, file.Close())
		}
		return file, nil
	}
}

// Stores makes private stores beside a replica's live one. A restart removes them.
type Stores struct {
	Driver engine.Driver
	// NewDir returns an unused path.
	NewDir func() (string, error)
	Remove func(dir string) error
}

// Store is a private store.
type Store struct {
	engine.Store
	Dir string
}

// Open opens the store that fill puts into a new directory.
func (s Stores) Open(fill func(dir string) error) (Store, error) {
	dir, err := s.NewDir()
	if err != nil {
		return Store{}, err
	}
	out := Store{Dir: dir}
	if err = fill(dir); err == nil {
		out.Store, err = s.Driver.Open(dir)
	}
	if err != nil {
		return Store{}, errors.Join(err, s.Remove(dir))
	}
	return out, nil
}

// Discard closes and removes a store.
func (s Stores) Discard(store Store) error { return errors.Join(store.Close(), s.Remove(store.Dir)) }
