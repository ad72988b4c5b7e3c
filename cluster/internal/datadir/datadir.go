// Package datadir has the file operations on a node's data directory that the
// parts of package cluster share. It knows nothing of Raft or of shards.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/internal/vfs"
)

// WriteFileDurably replaces path by data: after a crash it holds the old bytes
// or the new ones.
func WriteFileDurably(path string, data []byte) error {
	tmp, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".tmp*")
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	defer func() { _ = os.Remove(tmp.Name()) }() // no longer there after the rename
	if _, err = tmp.Write(data); err == nil {
		err = tmp.Sync()
	}
	if cerr := tmp.Close(); err == nil {
		err = cerr
	}
	if err == nil {
		err = failpoint.Err("cluster.file.before-rename")
	}
	if err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	failpoint.Hit("cluster.file.before-dir-sync")
	if err == nil {
		err = vfs.OS.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", path, err)
	}
	return nil
}

// MakeDirs makes a directory below root, and every name on the way to it durable:
// a power loss would take what is flushed in it along with a name that is not, and
// the Raft log may be cut by then (W2). The names may be of an earlier call that
// died before it had synced them, so all are synced in any case.
func MakeDirs(root, dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	for d := dir; d != root && d != filepath.Dir(d); {
		d = filepath.Dir(d)
		if err := vfs.OS.SyncDir(d); err != nil {
			return fmt.Errorf("making %s durable: %w", dir, err)
		}
	}
	return nil
}

// MissingAsCorrupt classifies a missing file as corruption: no retry brings it back.
func MissingAsCorrupt(err error) error {
	for _, missing := range []error{fs.ErrNotExist, base.ErrNotFound, syscall.ENOTDIR, syscall.EISDIR} {
		if errors.Is(err, missing) {
			return fmt.Errorf("%w: %w", base.ErrCorrupt, err)
		}
	}
	return err
}

// RemoveExcept removes the entries of a directory that are not to be kept.
func RemoveExcept(dir string, remove func(path string) error, keep func(name string) bool) error {
	names, err := DirNames(dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range names {
		if !keep(n) {
			errs = append(errs, remove(filepath.Join(dir, n)))
		}
	}
	return errors.Join(errs...)
}

// DirNames lists the names in a directory.
func DirNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, nil
}

// MadeByVolume reports whether a name is one that a file system or a volume driver
// puts into an otherwise empty directory.
func MadeByVolume(name string) bool {
	switch name {
	case "lost+found", ".snapshot", ".snapshots", ".snap", ".zfs",
		"aquota.user", "aquota.group", ".DS_Store", ".keep", ".gitkeep":
		return true
	}
	return strings.HasPrefix(name, ".Trash")
}

// FreshVolume reports whether dir is a new volume mounted inside the data directory,
// such as one for the Raft log.
func FreshVolume(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) > 0 &&
		!slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !MadeByVolume(e.Name()) })
}
