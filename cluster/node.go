package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/addrbook"
	"github.com/keelstate/keelstate/cluster/internal/backup"
	"github.com/keelstate/keelstate/cluster/internal/disk"
	"github.com/keelstate/keelstate/cluster/internal/fileguard"
	"github.com/keelstate/keelstate/cluster/internal/metrics"
	"github.com/keelstate/keelstate/cluster/internal/overview"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/recovery"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/cluster/internal/rescale/driver"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/cluster/internal/upgrade"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/jobs"
	"github.com/keelstate/keelstate/internal/quota"
	"github.com/keelstate/keelstate/internal/vfs"
)

// Node is one server of a cluster. Make it with New, then Start; Close it when
// nothing uses it any more.
type Node struct {
	opts      Options
	logger    *slog.Logger
	metrics   *metrics.Node
	files     *fileguard.Guard
	log       *raftlog.Log
	transport *transport.Transport
	poller    *transport.Poller
	started   time.Time
	fatalOnce sync.Once
	removed   atomic.Bool
	rename    func(from, to string) error // of the Raft log's files; a seam for tests
	judged    func()                      // called when a damaged replica's peers were found to be a quorum; a seam for tests

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	system atomic.Pointer[system.System] // nil before the node is founded or admitted
	// changes is closed and replaced whenever metadata, leaders or replicas may
	// have changed (see poke).
	changes notifier
	// forwarded is nil until ServeForwarded is called.
	forwarded atomic.Pointer[ForwardHandler]

	// opening holds a token per replica that is being opened or ended.
	opening chan struct{}

	disk      *disk.Watch
	replicas  *replica.Manager
	backup    *backup.Manager
	recovery  *recovery.Manager
	quotas    *quota.Manager
	jobs      *jobs.Manager
	rescales  *driver.Driver
	restores  restorePlans
	addresses addrbook.Book
	caller    lastCaller
	leaders   leaderTable
	remover   *disk.Remover
	witness   *witness.Witness
	upgrade   *upgrade.Manager
	overview  *overview.Builder

	mu struct {
		sync.Mutex
		identity Identity
		replicas map[base.GroupID]*replica.Replica
		// reconciling are the shards for which a goroutine of reconcileBeside runs.
		reconciling map[base.GroupID]bool
		closed      bool
		draining    bool
		// rejoins holds, at the system leader, the newest generation that a node
		// asked for after it had lost its log (R3).
		rejoins map[base.NodeID]uint64
	}
	foundMu sync.Mutex // one founding or admission at a time
}

// New opens the data directory and the Raft log; nothing is served before
// Start.
func New(o Options) (*Node, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	n := &Node{opts: o, logger: o.Logger.With("node", string(o.NodeID)), started: time.Now(), rename: o.Log.FS.Rename}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.disk = n.newDiskWatch()
	n.opening = make(chan struct{}, maxOpening())
	n.mu.replicas = map[base.GroupID]*replica.Replica{}
	n.mu.reconciling = map[base.GroupID]bool{}
	n.mu.rejoins = map[base.NodeID]uint64{}
	n.changes.init()
	n.leaders.init()
	n.upgrade = n.newUpgrade()
	n.backup = n.newBackup()
	n.recovery = n.newRecovery()
	n.rescales = n.newRescales()
	n.jobs = n.newJobs()
	n.quotas = quota.New(quotaHost{replicaHost{backupHost{n}}}, quota.Options{Adds: disk.Adds, Interval: o.CheckInterval, Logger: n.logger})
	ok := false
	defer func() {
		if !ok {
			if n.transport != nil {
				_ = n.transport.Close() // not started: nothing can fail
			}
			n.closeFiles(false)
		}
	}()
	if err := n.openDir(); err != nil {
		return nil, err
	}
	if err := n.recovery.LoadHold(); err != nil {
		return nil, err
	}
	if err := n.loadWitness(); err != nil {
		return nil, err
	}
	var err error
	if n.metrics, err = metrics.New(o.Registerer); err != nil {
		return nil, fmt.Errorf("registering metrics: %w", err)
	}
	if o.Registerer != nil {
		register := o.Registerer.Register
		if err := errors.Join(register(&collector{node: n}), register(n.quotas), register(n.jobs)); err != nil {
			return nil, fmt.Errorf("registering metrics: %w", err)
		}
	}
	n.overview = overview.New(overviewHost{replicaHost{backupHost{n}}}, n.metrics.Activity)
	if err := n.openTransport(); err != nil {
		return nil, err
	}
	if err := n.boot(); err != nil {
		return nil, err
	}
	n.replicas = n.newReplicas()
	if n.Identity().Removed {
		n.noteRemoved()
	}
	ok = true
	return n, nil
}

func (n *Node) openDir() error {
	if _, err := os.Stat(n.opts.DataDir); errors.Is(err, fs.ErrNotExist) {
		// One that exists may be in a directory that this process cannot open.
		if err := vfs.MkdirAllDurable(vfs.OS, n.opts.DataDir, 0o750); err != nil {
			return fmt.Errorf("making data directory: %w", err)
		}
	}
	lock, err := vfs.OS.Lock(filepath.Join(n.opts.DataDir, "LOCK"))
	if err != nil && !errors.Is(err, base.ErrConflict) {
		return fmt.Errorf("data-dir: %w; give a directory that this user can write to", err)
	}
	if err != nil {
		return &base.Error{Cause: base.ErrIdentity, Field: "data-dir", Ordinal: -1,
			Hint: fmt.Sprintf("%s is in use by another process (%v); stop it, or use another directory", n.opts.DataDir, err)}
	}
	guard := fileguard.Options{DataDir: n.opts.DataDir, Interval: n.opts.SnapshotCheckInterval / 10, Logger: n.logger}
	if n.files, err = fileguard.New(guardHost{n}, lock, guard); err != nil {
		return err
	}
	id, err := openIdentity(n.opts.DataDir, n.opts.NodeID, n.opts.Driver.Name())
	if err != nil {
		return err
	}
	if id.Version > n.opts.MaxClusterVersion {
		return upgrade.NewerVersion(id.Version, n.opts.MaxClusterVersion)
	}
	n.mu.identity = *id
	if n.remover, err = disk.NewRemover(filepath.Join(n.opts.DataDir, disk.RemovedDir), n.logger, n.disk.Low.Load); err != nil {
		return err
	}
	return n.addresses.Open(n.opts.DataDir)
}

// Start listens, and starts the replicas of a node that belongs to a cluster.
func (n *Node) Start() error {
	if err := n.transport.Start(); err != nil {
		return err
	}
	id := n.Identity()
	if id.Cluster != "" {
		if err := n.joinSystem(); err != nil {
			return err
		}
	}
	n.spawn(func() { n.witness.Run(n.ctx) })
	n.spawn(n.reconcileLoop)
	n.spawn(n.checkLoop)
	n.spawn(n.disk.Run)
	n.spawn(n.files.Start(n.ctx))
	if n.opts.Memory != nil {
		n.spawn(n.watchMemory)
	}
	n.spawn(func() { n.remover.Run(n.ctx) })
	n.spawn(func() { n.replicas.ScrubLoop(n.runningReplicas) })
	n.spawn(n.rescales.Run)
	n.spawn(n.rescales.PolicyLoop)
	n.spawn(n.pollSystemVoters)
	n.spawn(func() { n.metrics.Activity.Run(n.ctx) })
	n.spawn(n.backup.CheckpointLoop)
	n.spawn(func() { n.recovery.Run(n.ctx) })
	n.spawn(func() { n.quotas.Run(n.ctx) })
	n.spawn(func() { n.jobs.Run(n.ctx) })
	return nil
}

// RaftAddr is the address that the node listens on for other nodes.
func (n *Node) RaftAddr() string {
	if n.opts.AdvertiseRaftAddr != "" {
		return n.opts.AdvertiseRaftAddr
	}
	if a := n.transport.Addr(); a != nil {
		return a.String()
	}
	return n.opts.RaftAddr
}

func (n *Node) groupOptions(id base.GroupID) *raftgroup.Options {
	return &raftgroup.Options{
		Log: n.log, Poller: n.poller, Logger: n.logger, Silent: &n.disk.Hung, ReadRounds: n.metrics.Group(id).ReadRounds,
		ElectionTimeout: n.opts.ElectionTimeout, CommitTimeout: n.commitTimeout(id),
		CheckInterval: n.opts.CheckInterval, SnapshotCheckInterval: n.opts.SnapshotCheckInterval,
		ManualMs: n.manualMs(),
	}
}

// commitTimeout is longer among many shards, so that an idle node has fewer timers to serve.
func (n *Node) commitTimeout(id base.GroupID) time.Duration {
	const manyShards, factor = 32, 6
	if v, err := n.metaView(); id != base.SystemGroup && err == nil && len(v.Shards()) >= manyShards {
		return factor * n.opts.CommitTimeout
	}
	return n.opts.CommitTimeout
}

// fatal ends the node: its disk failed a write or an fsync, or the log cannot
// be followed. All Raft traffic stops at once, so that nothing is promised that
// is not kept; the composition root ends the process.
func (n *Node) fatal(err error) {
	n.fatalOnce.Do(func() {
		n.disk.Failed.Store(true)
		if n.transport != nil {
			n.disk.Mute()
		}
		n.logger.Error("the node stops", "error", err)
		// Never on the failing goroutine: it may hold the log.
		go func() { n.opts.OnFatal(errors.Join(err, n.files.BeforeExit())) }()
	})
}

// logCorrupt is called when a read of the Raft log met a damaged entry: the
// replica must not act on it (R3).
func (n *Node) logCorrupt(g base.GroupID, err error) {
	// Looked up now: the replica that is there later may be a newer one.
	n.mu.Lock()
	reading := n.mu.replicas[g]
	n.mu.Unlock()
	n.spawn(func() { // not on the reading goroutine: it is raft's
		r := reading
		if r == nil {
			n.mu.Lock()
			r = n.mu.replicas[g]
			n.mu.Unlock()
		}
		if r == nil && g != base.SystemGroup {
			return // it is being opened, which fails by the same error
		}
		if r == nil {
			n.fatal(fmt.Errorf("the log of %s: %w", g, err))
			return
		}
		if merr := r.MarkDamaged(r.ID, r.Replica, err.Error()); merr != nil {
			n.fatal(merr)
		}
		n.poke()
	})
}

// spawn runs f, which must end with n.ctx; nothing is begun once the node is
// closed.
func (n *Node) spawn(f func()) {
	n.mu.Lock()
	if n.mu.closed {
		n.mu.Unlock()
		return
	}
	n.wg.Add(1)
	n.mu.Unlock()
	go func() {
		defer n.wg.Done()
		f()
	}()
}

// poke says that something may have changed that others wait for.
func (n *Node) poke() { n.changes.broadcast() }

// Close stops serving and closes everything. Leadership is not handed over:
// call Drain before for that.
func (n *Node) Close() error {
	n.mu.Lock()
	if n.mu.closed {
		n.mu.Unlock()
		return nil
	}
	n.mu.closed = true
	n.mu.Unlock()
	lost := n.files.Finish()
	n.cancel()
	n.wg.Wait()
	n.mu.Lock()
	replicas := make([]*replica.Replica, 0, len(n.mu.replicas))
	for _, r := range n.mu.replicas {
		replicas = append(replicas, r)
	}
	n.mu.Unlock()
	errs := closeAll(replicas)
	if s := n.system.Load(); s != nil {
		errs = append(errs, s.Group.Close())
		s.Store.Close()
	}
	n.witness.Leave()
	errs = append(errs, lost, n.transport.Close(), n.closeFiles(true))
	return errors.Join(errs...)
}

// closeAll closes replicas beside one another, at most maxOpening at once.
func closeAll(replicas []*replica.Replica) []error {
	errs := make([]error, len(replicas))
	room := make(chan struct{}, maxOpening())
	var wg sync.WaitGroup
	for i, r := range replicas {
		room <- struct{}{}
		wg.Go(func() {
			errs[i] = r.Shutdown()
			<-room
		})
	}
	wg.Wait()
	return errs
}

func (n *Node) closeFiles(booted bool) error {
	var errs []error
	if n.log != nil {
		errs = append(errs, n.log.Close())
	}
	if booted {
		n.witness.SealLog()
	}
	if n.files != nil {
		errs = append(errs, n.files.Close())
	}
	return errors.Join(errs...)
}

// wallMs is this node's wall clock, for what is shown to people; nothing is
// decided by it.
func (n *Node) wallMs() uint64 { return uint64(max(n.opts.WallClock().UnixMilli(), 0)) }

// manualMs returns the time source of Options.ManualClock, or nil.
func (n *Node) manualMs() func() uint64 {
	if !n.opts.ManualClock {
		return nil
	}
	return n.wallMs
}
