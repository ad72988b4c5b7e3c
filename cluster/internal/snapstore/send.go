package snapstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/snapshot"
)

// Open implements raft.SnapshotStore.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return s.OpenContext(context.Background(), id)
}

// OpenContext returns the manifest as a stream, with the SHA-256 of every file, so it may have to read them.
// The snapshot stays until the stream is closed.
func (s *Store) OpenContext(ctx context.Context, id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, raw, release, err := s.pin(id)
	if err != nil {
		return nil, nil, err
	}
	if raw, err = s.hashed(ctx, id, raw); err != nil {
		release()
		return nil, nil, fmt.Errorf("opening snapshot %s: %w", id, err)
	}
	meta.Size = int64(len(raw))
	return meta, stream{bytes.NewReader(raw), release}, nil
}

// hashed returns the manifest without unhashed files. FilesOf then knows its checksum.
func (s *Store) hashed(ctx context.Context, id string, raw []byte) ([]byte, error) {
	m, err := snapshot.Decode(raw)
	if err != nil || !m.HasUnhashed() {
		return raw, err
	}
	if err := m.HashRest(ctx, filepath.Join(s.snapshots(), id, "files"), s.Hashes); err != nil {
		return nil, datadir.MissingAsCorrupt(err)
	}
	if raw, err = m.Encode(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.sentAs[id] = ManifestSum(raw)
	return raw, nil
}

type stream struct {
	io.Reader
	release func()
}

func (s stream) Close() error {
	s.release()
	return nil
}
