package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/objectstore"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/snapshot"
)

// OpenCheckpoint fetches and verifies every shard of a checkpoint or savepoint.
func OpenCheckpoint(ctx context.Context, store objectstore.Store, c *snapshot.Checkpoint, convert Convert, o Options) (_ *Reader, err error) {
	r, err := newReader(o, c.Engine)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(withoutRebuilding(err), r.Close())
		}
	}()
	if err := r.readNonKeyed(c.Broadcast, c.Operator); err != nil {
		return nil, err
	}
	for i := range c.Shards {
		if err := r.fetchShard(ctx, store, c, &c.Shards[i]); err != nil {
			return nil, fmt.Errorf("shard %s: %w", c.Shards[i].Group, err)
		}
	}
	kind := "checkpoint"
	if c.Savepoint {
		kind = "savepoint"
	}
	r.KeyGroups = c.M
	r.Notes = []string{fmt.Sprintf("read %s %d of cluster %s, taken at %s", kind, c.Number, c.ClusterID, time.UnixMilli(int64(c.CreatedMs)).UTC().Format(time.RFC3339))}
	var declared []*meta.Declaration
	for _, d := range backup.RestoredStates(c).States {
		if d.DroppedMs == 0 {
			declared = append(declared, &d)
		}
	}
	return r, r.declare(declared, convert)
}

func (r *Reader) fetchShard(ctx context.Context, objects objectstore.Store, c *snapshot.Checkpoint, s *snapshot.Shard) error {
	manifest, err := c.ReadManifest(ctx, objects, s)
	if err != nil {
		return err
	}
	all, fetched := manifest.FetchManifest(), r.newDir()
	if err := snapshot.Fetch(ctx, snapshot.StoreSource(objects, all), all, fetched, snapshot.FetchOptions{}); err != nil {
		return err
	}
	store, err := r.stores.Open(func(dir string) error { return snapshot.Link(dir, fetched, manifest) })
	if err != nil {
		return err
	}
	if err := errors.Join(backup.ReplayChangelog(ctx, store.Store, manifest, fetched), os.RemoveAll(fetched)); err != nil {
		return errors.Join(err, store.Close())
	}
	m, err := r.machine(store.Store, raftfsm.Options{})
	if err != nil {
		return err
	}
	return r.take(s.Range, m)
}
