package backup

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/objectstore"
	"github.com/keelstate/keelstate/snapshot"
)

// Node is what a Manager needs of its node.
type Node interface {
	// System fails until the node belongs to a cluster.
	System() (*system.System, error)
	// Changed is closed when metadata, leaders or replicas may next have changed.
	Changed() <-chan struct{}
	// Shards lists the node's replicas, damaged ones too.
	Shards() []*Shard
	// Alive and LeaderHint may be stale.
	Alive() map[base.NodeID]bool
	LeaderHint(base.GroupID) base.NodeID
	// Advance records the phase of an operation and what it waits for.
	Advance(ctx context.Context, s *system.System, op *meta.Operation, phase, problem string) error
	// Spawn runs f in a goroutine that the node waits for when it closes.
	Spawn(f func())
	// Remove deletes a directory; its space may be freed later.
	Remove(path string) error
	// WallMs is the wall clock, for the timestamps of records.
	WallMs() uint64
}

// Options configure a Manager.
type Options struct {
	// MetadataWait bounds how long a write waits for newer metadata.
	MetadataWait time.Duration

	// These are described in cluster.Options.
	NodeID                    base.NodeID
	DataDir                   string
	Driver                    engine.Driver
	Objects                   objectstore.Store
	RebuildFromStore          bool
	WallClock                 func() time.Time
	CheckInterval             time.Duration
	CheckpointInterval        time.Duration
	CheckpointRetain          int
	CheckpointTimeout         time.Duration
	OrphanGrace               time.Duration
	CheckpointLocalLinks      bool
	CheckpointChangelog       bool
	ChangelogMaterializeBytes int64
	ChangelogSegmentBytes     int
	ChangelogSegmentAge       time.Duration
}

// Manager does one node's part of checkpoints, rollbacks and restores.
type Manager struct {
	ctx    context.Context
	host   Node
	logger *slog.Logger
	opts   Options

	restores seedFailures
	uploads  uploads
	ahead    aheadStore
	// preparing holds a token per replica that is being prepared for a rollback.
	preparing chan struct{}
	fetches   fetchTable
	claim     claim
	// storeStalled is when a fetch last gave up waiting for the object store.
	storeStalled raftgroup.Moment
	// restoring is the checkpoint that the cluster is being founded with, once it
	// was read.
	restoring atomic.Pointer[snapshot.Checkpoint]
}

// New returns a Manager whose work stops with ctx. The caller runs CheckpointLoop.
func New(ctx context.Context, host Node, logger *slog.Logger, o Options) *Manager {
	n := &Manager{ctx: ctx, host: host, logger: logger, opts: o, preparing: make(chan struct{}, maxPreparing)}
	n.uploads.init()
	n.ahead.init()
	return n
}

// system fails once the node has been removed, also for a caller that has just read the metadata.
func (n *Manager) system() (*system.System, error) { return n.host.System() }

func (n *Manager) metaView() (*meta.View, error) {
	s, err := n.system()
	if err != nil {
		return nil, err
	}
	return s.View()
}
