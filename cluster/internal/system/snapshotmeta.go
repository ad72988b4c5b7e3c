package system

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/vfs"
)

// Raft's file store has no checksum for meta.json. With a wrong index there a replica would skip entries, and with a
// wrong configuration it would count other votes than its peers (docs/formats/system-snapshot.md).

// checksumPrefix begins the name of an empty file, and the checksum ends it. The digit is the version.
const checksumPrefix = "meta1-"

// checksumName covers the fields that raft acts on and that state.bin cannot confirm.
func checksumName(m *raft.SnapshotMeta) string {
	text := fmt.Appendf(nil, "%d %d %d %d\n", m.Version, m.Term, m.Index, m.ConfigurationIndex)
	for _, s := range m.Configuration.Servers {
		text = fmt.Appendf(text, "%d %x %x\n", s.Suffrage, s.ID, s.Address)
	}
	return fmt.Sprintf("%s%08x", checksumPrefix, crc32.Checksum(text, crc32.MakeTable(crc32.Castagnoli)))
}

// writeChecksum adds the checksum file to the newest snapshot if the cluster's version allows it. It runs again after
// a restore, because a joining node learns that version from the snapshot. A snapshot is usable without the file, so
// a failure is only logged.
func (s *systemSnapshots) writeChecksum() {
	if s.clusterVersion == nil || s.clusterVersion() < meta.Version5 {
		return
	}
	path := s.dueChecksum.Swap(nil)
	if path == nil {
		return
	}
	if err := errors.Join(os.WriteFile(*path, nil, 0o600), vfs.OS.SyncDir(filepath.Dir(*path))); err != nil {
		s.logger.Warn("writing the checksum of a snapshot", "error", err)
	}
}

// verifyMeta returns base.ErrCorrupt unless m fits the directory of snapshot id. A snapshot from before version 5 has
// no checksum, but its name confirms the term and the index.
func (s *systemSnapshots) verifyMeta(id string, m *raft.SnapshotMeta) error {
	if m.ID != id || m.Version != 1 || !strings.HasPrefix(id, fmt.Sprintf("%d-%d-", m.Term, m.Index)) {
		return fmt.Errorf("meta.json of snapshot %s does not match that name: %w", id, base.ErrCorrupt)
	}
	names, err := datadir.DirNames(filepath.Join(s.dir, id))
	for _, name := range names {
		if strings.HasPrefix(name, checksumPrefix) && name != checksumName(m) {
			return fmt.Errorf("meta.json of snapshot %s does not match its checksum: %w", id, base.ErrCorrupt)
		}
	}
	return datadir.MissingAsCorrupt(err)
}

// List implements raft.SnapshotStore. It leaves out damaged snapshots, as raft does with those it cannot parse.
// checkRestart and the watch of the running replica notice if one of them is needed.
func (s *systemSnapshots) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.FileSnapshotStore.List()
	var intact []*raft.SnapshotMeta
	for _, m := range all {
		switch err := s.verifyMeta(m.ID, m); {
		case err == nil:
			intact = append(intact, m)
		case errors.Is(err, base.ErrCorrupt):
			if _, again := s.reported.LoadOrStore(m.ID, true); !again {
				s.logger.Warn("passing over a snapshot", "error", err)
			}
		default:
			return nil, err
		}
	}
	return intact, err
}

// Open implements raft.SnapshotStore.
func (s *systemSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, state, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	if err := s.verifyMeta(id, m); err != nil {
		return nil, nil, errors.Join(err, state.Close())
	}
	return m, state, nil
}

// removeDamaged must run before raft publishes a snapshot. Raft then chooses the ones to remove by the terms and
// indexes in meta.json, and takes their paths from there too, so it could remove the new one.
func (s *systemSnapshots) removeDamaged() error {
	ids, err := datadir.DirNames(s.dir)
	for _, id := range ids {
		text, unread := os.ReadFile(filepath.Join(s.dir, id, "meta.json"))
		if unread != nil || strings.HasSuffix(id, ".tmp") {
			continue // raft passes over these too
		}
		var m struct {
			raft.SnapshotMeta
			CRC []byte
		}
		if json.NewDecoder(bytes.NewReader(text)).Decode(&m) != nil ||
			errors.Is(s.verifyMeta(id, &m.SnapshotMeta), base.ErrCorrupt) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, id)))
		}
	}
	return err
}
