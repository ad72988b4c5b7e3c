package replica

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/disk"
	"github.com/keelstate/keelstate/cluster/internal/metrics"
	"github.com/keelstate/keelstate/cluster/internal/proposer"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/memory"
)

// Options are what the replicas of one node share.
type Options struct {
	Log       *raftlog.Log
	Transport *transport.Transport
	Backup    *backup.Manager
	Metrics   *metrics.Node
	Remover   *disk.Remover
	Logger    *slog.Logger
	// FilesLost has RepairStore called soon. It must not block.
	FilesLost func()
	// Group returns the options of a shard's Raft group.
	Group func(base.GroupID) *raftgroup.Options

	// These are described in cluster.Options.
	NodeID                                                      base.NodeID
	DataDir                                                     string
	Driver                                                      engine.Driver
	Memory                                                      *memory.Budget
	WallClock                                                   func() time.Time
	ManualClock                                                 bool
	ElectionTimeout, CheckInterval, BalanceDelay, ScrubInterval time.Duration
	LogMaxBytes, LogKeepBytes, LogHardBytes, AppliedLagBound    uint64
	ScrubBytesPerSecond                                         int64
}

// Manager opens the replicas of one node, and holds what they share. Its Host decides
// which of them exist.
type Manager struct {
	ctx  context.Context
	host Host
	opts Options
	// handovers holds the token of WithHandovers.
	handovers chan struct{}
	// reclaiming holds the token of Replica.reclaim.
	reclaiming chan struct{}
	// splitOff maps a shard's id to the time.Time of its noteSplit.
	splitOff sync.Map
	// snapshots counts those that are being taken for the size of a log.
	snapshots atomic.Int32
	waves     proposer.Waves
}

// NewManager returns a manager whose replicas end with ctx.
func NewManager(ctx context.Context, host Host, o Options) *Manager {
	return &Manager{ctx: ctx, host: host, opts: o, handovers: make(chan struct{}, 1),
		reclaiming: make(chan struct{}, 1)}
}

// ShardDir has the directories of a shard's replicas on this node.
func (n *Manager) ShardDir(id base.GroupID) string {
	return filepath.Join(n.opts.DataDir, "groups", strconv.FormatUint(uint64(id), 10))
}

// WithHandovers runs f while no other kept checkpoint of the node is made or removed.
func (n *Manager) WithHandovers(ctx context.Context, f func() error) error {
	select {
	case n.handovers <- struct{}{}:
		defer func() { <-n.handovers }()
		return f()
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", base.ErrNotReady, ctx.Err())
	}
}

func (n *Manager) shardRecord(id base.GroupID) (*meta.Shard, error) {
	v, err := n.host.View()
	if err != nil {
		return nil, err
	}
	if rec := v.Shard(id); rec != nil {
		return rec, nil
	}
	return nil, base.ErrNoSuchShard
}
