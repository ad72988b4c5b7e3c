package snapstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/snapshot"
)

// Verify reads all files of all snapshots. One that is removed meanwhile is no
// failure.
func (s *Store) Verify(pace func(int64) error) error {
	names, err := datadir.DirNames(s.snapshots())
	if err != nil {
		return fmt.Errorf("listing snapshots: %w", err)
	}
	var damage []error
	for _, id := range names {
		if strings.HasPrefix(id, "tmp-") {
			continue
		}
		err := s.verifyOne(id, pace)
		if _, serr := os.Stat(filepath.Join(s.snapshots(), id)); errors.Is(serr, fs.ErrNotExist) {
			continue
		}
		if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrFormatVersion) {
			return errors.Join(append(damage, err)...)
		}
		damage = append(damage, err)
	}
	return errors.Join(damage...)
}

func (s *Store) verifyOne(id string, pace func(int64) error) error {
	m, err := s.readMeta(id)
	if err != nil {
		return err
	}
	raw, err := s.readManifest(m)
	if err != nil {
		return err
	}
	manifest, err := snapshot.Decode(raw)
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", id, err)
	}
	if err := pace(int64(len(raw))); err != nil {
		return err
	}
	var damage []error
	for i := range manifest.Files {
		path := filepath.Join(s.snapshots(), id, "files", manifest.Files[i].Name)
		if err := verifyFile(path, &manifest.Files[i], pace); errors.Is(err, base.ErrCorrupt) {
			damage = append(damage, err)
		} else if err != nil {
			return errors.Join(append(damage, err)...)
		}
	}
	return errors.Join(damage...)
}

// verifyFile reads one file, from the disk where the system allows it, and
// compares it with what the manifest says.
func verifyFile(path string, want *snapshot.File, pace func(int64) error) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is missing: %w", path, base.ErrCorrupt)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // a wish
	h, sum := want.Digest()
	buf := make([]byte, 256<<10)
	size := int64(0)
	for {
		n, err := f.Read(buf)
		h.Write(buf[:n])
		size += int64(n)
		if perr := pace(int64(n)); perr != nil {
			return perr
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("reading %s at offset %d: %w: %w", path, size, base.ErrDiskFailed, err)
		}
	}
	switch {
	case size != want.Size:
		return fmt.Errorf("%s has %d bytes, the manifest says %d: %w", path, size, want.Size, base.ErrCorrupt)
	case !bytes.Equal(h.Sum(nil), sum):
		return fmt.Errorf("%s: its content is not what the manifest says: %w", path, base.ErrCorrupt)
	}
	return nil
}

// CheckFiles checks that a snapshot's files are there, and have their sizes.
func (s *Store) CheckFiles(own raft.SnapshotMeta) error {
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
