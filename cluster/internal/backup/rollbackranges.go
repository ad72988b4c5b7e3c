package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/datadir"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// A rollback keeps today's shard map. A shard that was split or merged since the
// checkpoint is assembled from the shards that had its key groups, as in a restore.

// currentHeader fails until the replica has the range of the shard's record.
func (r *Shard) currentHeader() (*raftfsm.Header, error) {
	v, err := r.node.metaView()
	if err != nil {
		return nil, err
	}
	h, rec := r.machine.Header(), v.Shard(r.ID)
	if rec == nil || h.Range != RangeOf(rec) {
		return nil, fmt.Errorf("the replica has not caught up with the shard map yet: %w", base.ErrNotReady)
	}
	return h, nil
}

func (r *Shard) prepareFromOthers(ctx context.Context, cluster base.ClusterID, op *meta.Rollback, h *raftfsm.Header) error {
	c, err := r.readCheckpoint(ctx, cluster, op)
	if err != nil {
		return err
	}
	dir := r.rollbackDir(op.ID)
	work, files := filepath.Join(dir, preparedBase), filepath.Join(dir, preparedFiles)
	if err := errors.Join(os.RemoveAll(files), datadir.MakeDirs(r.node.opts.DataDir, work)); err != nil {
		return err
	}
	fetched, err := r.fetchSources(ctx, work, op.ID, c, SourcesOf(c, h.Range))
	if err != nil {
		return err
	}
	// The rollback's entry replaces the position.
	m := ManifestOf(h, r.node.opts.Driver.Name())
	m.Index, m.Term = 1, 1
	stores, err := r.openSources(ctx, work, fetched)
	if err == nil {
		err = raftfsm.Assemble(ctx, stores[0], stores[1:], raftfsm.Seed{Group: r.ID, Birth: r.birth, Range: h.Range, Epoch: h.Epoch,
			Incarnation: h.Incarnation, Index: m.Index, Term: m.Term})
	}
	if err == nil {
		err = stores[0].Checkpoint(files)
	}
	for _, s := range stores {
		err = errors.Join(err, s.Close())
	}
	if err == nil {
		m.Files, err = snapshot.HashFiles(ctx, files, r.hashes)
	}
	if err != nil {
		return fmt.Errorf("assembling shard %s from checkpoint %d: %w", r.ID, op.Checkpoint, err)
	}
	if err := r.node.host.Remove(work); err != nil {
		return err
	}
	return r.markPrepared(dir, m)
}
