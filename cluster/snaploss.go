package cluster

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/snapshot"
)

// This file finds and repairs the loss of a replica's files.

// rebuildStore builds the store from the replica's own snapshot, which may have
// been damaged together with the store.
func (r *replica) rebuildStore(manifest *snapshot.Manifest, files string) error {
	if err := snapshot.Verify(r.Ctx, files, manifest); err != nil {
		return fmt.Errorf("rebuilding the store from the snapshot at %d: %w", manifest.Index, datadir.MissingAsCorrupt(err))
	}
	return r.installStore(manifest, files)
}

func (s *snapStore) CheckFiles(own raft.SnapshotMeta) error {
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
