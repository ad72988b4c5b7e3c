package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// The first replica of a shard that a recovery has made. It is built like that of a restore.

// RecoveredTerm is the term of its first snapshot.
const RecoveredTerm = 1

// HasBegun reports whether the replica has any state of its own. If so, what its making left is removed.
func (r *Shard) HasBegun() (bool, error) {
	own, err := r.snaps.List()
	if err != nil {
		return false, err
	}
	last, err := r.Log.LastIndex()
	if applied, _ := r.machine.Applied(); err != nil || len(own) == 0 && last == 0 && applied == 0 {
		return false, err
	}
	r.removeLeftOfSeed()
	return true, nil
}

// BuildRecovered makes the replica's first snapshot from the record's source. For a source on
// this node, copyLocal writes a private copy of it to a directory.
func (r *Shard) BuildRecovered(v *meta.View, rec *meta.Shard, copyLocal func(dir string) error) error {
	if err := datadir.MakeDirs(r.node.opts.DataDir, r.seedDir()); err != nil {
		return err
	}
	recovery := v.Cluster().Recovery
	stores, err := r.openRecoverySource(r.Ctx, v, rec, copyLocal)
	if err == nil {
		known := map[engine.FamilyID]bool{}
		for _, d := range append(v.States(), v.Dropped()...) {
			known[engine.FamilyID(d.ID)] = true
		}
		err = raftfsm.Assemble(r.Ctx, stores[0], stores[1:], raftfsm.Seed{Group: r.ID, Birth: rec.Birth, Range: RangeOf(rec), Epoch: rec.Epoch,
			Incarnation: recovery.Incarnation, Index: 1, Term: RecoveredTerm, Sequence: recovery.Sequence, States: known})
	}
	for _, s := range stores[min(1, len(stores)):] {
		err = errors.Join(err, s.Close())
	}
	switch {
	case len(stores) == 0:
		return err
	case err != nil:
		return errors.Join(err, stores[0].Close())
	}
	return r.publishSeed(r.Ctx, stores[0], []base.NodeID{rec.Source.Node})
}

// openRecoverySource returns the stores that are open, also with an error.
func (r *Shard) openRecoverySource(ctx context.Context, v *meta.View, rec *meta.Shard, copyLocal func(dir string) error) ([]engine.Store, error) {
	if rec.Source.Checkpoint == 0 {
		dir := filepath.Join(r.seedDir(), "source-0")
		if err := errors.Join(os.RemoveAll(dir), os.RemoveAll(filepath.Join(r.seedDir(), "cut"))); err != nil {
			return nil, err
		}
		if err := copyLocal(dir); err != nil {
			return nil, err
		}
		store, err := r.node.opts.Driver.Open(dir)
		if err != nil {
			return nil, err
		}
		return []engine.Store{store}, nil
	}
	if r.node.opts.Objects == nil {
		return nil, ErrNoObjectStore()
	}
	key, sum, err := locate(v, rec.Source)
	if err != nil {
		return nil, err
	}
	c, _, err := snapshot.ReadCheckpoint(ctx, r.node.opts.Objects, key, sum)
	if err != nil {
		return nil, err
	}
	fetched, err := r.fetchSources(ctx, r.seedDir(), v.Cluster().Recovery.Operation, c, SourcesOf(c, RangeOf(rec)))
	if err != nil {
		return nil, err
	}
	return r.openSources(ctx, r.seedDir(), fetched)
}

// locate returns the key and checksum of the metadata of a source that is a checkpoint.
func locate(v *meta.View, source *meta.ShardSource) (string, meta.Sum, error) {
	if from := v.RestoredFrom(); source.Restored && from != nil {
		return from.Key, from.SHA256, nil
	}
	if kept := v.Checkpoint(source.Checkpoint); !source.Restored && kept != nil {
		return CheckpointKey(v, kept), kept.MetadataSHA256, nil
	}
	return "", meta.Sum{}, fmt.Errorf("checkpoint %d was deleted: %w", source.Checkpoint, base.ErrNotFound)
}

// Prepared reports whether the replica has the files for the entry of a rollback.
func (r *Shard) Prepared(operation uint64) bool {
	_, err := readPrepared(r.rollbackDir(operation))
	return err == nil
}
