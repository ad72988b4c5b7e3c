package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/keelstate/keelstate/cluster/internal/lostlog"
	"github.com/keelstate/keelstate/cluster/internal/witness"
	"github.com/keelstate/keelstate/cluster/raftlog"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/internal/store/memory"
)

// bootKey, in witness.BootGroup of the Raft log, counts the node's starts.
const bootKey = "Boots"

// boot opens the Raft log and records this start, unless a peer knows the directory
// to be stale.
func (n *Node) boot() error {
	start, err := n.witness.Ask(n.ctx, randomID())
	if err == nil && start.Rejoin != nil {
		err = n.discardLog(start.Rejoin.SystemGeneration)
	}
	if err != nil {
		return err
	}
	if err := n.openLog(); err != nil {
		return err
	}
	history, err := n.witness.Record(n.ctx, start, n.log)
	if err != nil {
		return err
	}
	return n.changeIdentity(func(id *Identity) { id.History = history })
}

// discardLog sets a stale log aside, so that the node rejoins with at least that generation.
func (n *Node) discardLog(generation uint64) error {
	id := &n.mu.identity
	id.SystemGeneration = max(id.SystemGeneration, generation-1) // forgetLog adds one
	dir := filepath.Join(n.opts.DataDir, "raftlog")
	if lost, err := lostlog.IsGone(n.opts.Log.FS, dir); err != nil || !lost {
		return n.keepLogAside(dir, ErrStaleDirectory)
	}
	return n.forgetLog()
}

// openLog opens the Raft log and decides whether it is the one that this node's
// promises are in. A log that is damaged, or older than the promises, is kept
// aside, for a look, and the node comes back with an empty one, under new
// replica ids (R3).
func (n *Node) openLog() error {
	dir := filepath.Join(n.opts.DataDir, "raftlog")
	opts := n.opts.Log
	opts.OnFailure, opts.OnCorrupt, opts.OnFull = n.fatal, n.logCorrupt, n.disk.Full
	if n.opts.Registerer != nil {
		opts.Metrics = raftlog.NewMetrics(n.opts.Registerer)
	}
	if err := n.expectNewLog(dir); err != nil {
		return err
	}
	log, boots, err := n.tryLog(dir, opts)
	if refusal := n.witness.RefuseWithoutPeers(err); refusal != nil {
		return refusal
	}
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrDamaged) {
		if aerr := n.keepLogAside(dir, err); aerr != nil {
			return aerr
		}
		log, boots, err = n.tryLog(dir, opts)
	}
	if err != nil {
		return err
	}
	n.log = log
	id := &n.mu.identity
	// The log counts first: a crash between leaves it ahead, never behind.
	boots = max(boots, id.Boots) + 1
	failpoint.Hit("cluster.boot.before-count")
	g := log.Group(witness.BootGroup)
	if err := errors.Join(log.CreateGroup(witness.BootGroup, 1), g.SetUint64([]byte(bootKey), boots)); err != nil {
		return fmt.Errorf("counting the start in the raft log: %w", err)
	}
	failpoint.Hit("cluster.boot.log-counted")
	id.RaftLog, id.Boots = log.ID(), boots
	return id.save(n.opts.DataDir)
}

// keepLogAside puts a log that must not be followed out of the way, durably,
// before the node forgets it: a crash or an error in between leaves a log that
// is expected and gone (expectNewLog), never one that is there and not known.
func (n *Node) keepLogAside(dir string, why error) error {
	aside := fmt.Sprintf("%s.damaged-%d", dir, time.Now().UnixMilli())
	n.logger.Error("the raft log cannot be trusted; it is kept aside and every replica of this node is rebuilt from its peers",
		"error", why, "kept", aside)
	if err := n.rename(dir, aside); err != nil {
		return &base.Error{Cause: base.ErrDamaged, Field: "data-dir", Ordinal: -1, Hint: fmt.Sprintf(
			"%s cannot be trusted (%v) nor renamed (%v); if it is a mount point, move what is in it elsewhere, then start the node again: it is rebuilt from its peers", dir, why, err)}
	}
	if err := n.opts.Log.FS.SyncDir(n.opts.DataDir); err != nil {
		return fmt.Errorf("keeping the raft log aside: %w", err)
	}
	return n.forgetLog()
}

// expectNewLog notes that the log is gone before a new one is made, so that a
// crash between leaves no log that the node does not know.
func (n *Node) expectNewLog(dir string) error {
	if n.mu.identity.RaftLog == "" {
		return nil
	}
	if gone, err := lostlog.IsGone(n.opts.Log.FS, dir); err != nil || !gone {
		return err
	}
	if refusal := n.witness.RefuseWithoutPeers(lostlog.ErrGone); refusal != nil {
		return refusal
	}
	n.logger.Error("this node's raft log is gone; every replica is rebuilt from its peers")
	return n.forgetLog()
}

// forgetLog makes durable that the next log is a new one, and that the node's
// replicas come back under new ids (R3).
func (n *Node) forgetLog() error {
	id := &n.mu.identity
	id.RaftLog = ""
	if id.Cluster != "" {
		id.SystemGeneration++
		id.Rejoin = true
	}
	return id.save(n.opts.DataDir)
}

// tryLog opens the log and checks that it is this node's, and not older than
// the node remembers.
func (n *Node) tryLog(dir string, opts raftlog.Options) (*raftlog.Log, uint64, error) {
	if seal := n.witness.Seal(); seal.Log == n.mu.identity.RaftLog {
		opts.Seal = seal
	}
	if opts.CacheBytes == 0 {
		opts.CacheBytes = int(n.opts.Memory.Limit(memory.LogCache))
	}
	log, err := raftlog.Open(dir, opts)
	if err != nil {
		return nil, 0, fmt.Errorf("opening the raft log: %w", err)
	}
	id := n.mu.identity
	boots, err := log.Group(witness.BootGroup).GetUint64([]byte(bootKey))
	if err != nil && err.Error() != base.ErrNotFound.Error() {
		return nil, 0, errors.Join(fmt.Errorf("reading the raft log: %w", err), log.Close())
	}
	switch {
	case id.RaftLog == "" && !witness.HoldsGroups(log):
		// A new log, whose making a crash may have cut short.
	case id.RaftLog != "" && id.RaftLog != log.ID():
		err = &base.Error{Cause: base.ErrIdentity, Field: "data-dir", Ordinal: -1, Hint: fmt.Sprintf(
			"%s is not this node's raft log (it is %s, not %s); put the right one back, or remove it to have the node rebuilt from its peers", dir, log.ID(), id.RaftLog)}
		return nil, 0, errors.Join(err, log.Close())
	case boots < id.Boots:
		err = fmt.Errorf("the raft log is an older copy: it has seen %d starts of the node, not %d: %w", boots, id.Boots, base.ErrDamaged)
		return nil, 0, errors.Join(err, log.Close())
	}
	return log, boots, nil
}
