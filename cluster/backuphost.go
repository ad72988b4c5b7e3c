package cluster

import (
	"context"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

func (n *Node) newBackup() *backup.Manager {
	return backup.New(n.ctx, backupHost{n}, n.logger, backup.Options{
		MetadataWait:              metadataWait,
		NodeID:                    n.opts.NodeID,
		DataDir:                   n.opts.DataDir,
		Driver:                    n.opts.Driver,
		Objects:                   n.opts.Objects,
		RebuildFromStore:          n.opts.RebuildFromStore,
		WallClock:                 n.opts.WallClock,
		CheckInterval:             n.opts.CheckInterval,
		CheckpointInterval:        n.opts.CheckpointInterval,
		CheckpointRetain:          n.opts.CheckpointRetain,
		CheckpointTimeout:         n.opts.CheckpointTimeout,
		OrphanGrace:               n.opts.OrphanGrace,
		CheckpointLocalLinks:      n.opts.CheckpointLocalLinks,
		CheckpointChangelog:       n.opts.CheckpointChangelog,
		ChangelogMaterializeBytes: n.opts.ChangelogMaterializeBytes,
		ChangelogSegmentBytes:     n.opts.ChangelogSegmentBytes,
		ChangelogSegmentAge:       n.opts.ChangelogSegmentAge,
	})
}

// backupHost implements backup.Node without adding exported methods to Node.
type backupHost struct{ n *Node }

func (h backupHost) System() (*system.System, error)       { return h.n.founded() }
func (h backupHost) Changed() <-chan struct{}              { return h.n.changes.wait() }
func (h backupHost) Alive() map[base.NodeID]bool           { return h.n.reachable() }
func (h backupHost) Notify()                               { h.n.poke() }
func (h backupHost) LeaderHint(g base.GroupID) base.NodeID { return h.n.leaderHint(g) }
func (h backupHost) Spawn(f func())                        { h.n.spawn(f) }
func (h backupHost) Remove(path string) error              { return h.n.remover.Remove(path) }
func (h backupHost) WallMs() uint64                        { return h.n.wallMs() }

func (h backupHost) Call(ctx context.Context, node base.NodeID, method uint8, request []byte) ([]byte, error) {
	return h.n.transport.Call(ctx, node, method, request)
}

func (h backupHost) Advance(ctx context.Context, s *system.System, op *meta.Operation, phase, problem string) error {
	return h.n.advance(ctx, s, op, phase, problem)
}

func (h backupHost) Shards() []*backup.Shard {
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	shards := make([]*backup.Shard, 0, len(h.n.mu.replicas))
	for _, r := range h.n.mu.replicas {
		shards = append(shards, r.Backup())
	}
	return shards
}
