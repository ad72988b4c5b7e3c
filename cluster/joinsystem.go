package cluster

import (
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/disk"
	"github.com/keelstate/keelstate/cluster/internal/system"
	"github.com/keelstate/keelstate/internal/base"
)

// joinSystem starts the system group's replica of a founded or admitted node.
func (n *Node) joinSystem() error {
	id := n.Identity()
	// Only the first generation founds: a founder that lost its log may have
	// founded already, and what the others promised is not to be made anew (R3).
	s, err := system.Start(n.ctx, n.systemOptions(), id.SystemGeneration, id.Founding != nil && id.SystemGeneration == 1 && !id.Rejoin)
	if errors.Is(err, base.ErrDamaged) {
		n.logger.Error("this node's replica of the system group is damaged; it comes back under a new id", "error", err)
		if err := n.changeIdentity(func(id *Identity) { id.SystemGeneration++; id.Rejoin = true }); err != nil {
			return err
		}
		id = n.Identity()
		s, err = system.Start(n.ctx, n.systemOptions(), id.SystemGeneration, false)
	}
	if err != nil {
		return err
	}
	if id.Rejoin {
		n.spawn(n.rejoin)
	}
	s.ServeSystem()
	n.system.Store(s)
	n.spawn(func() { n.watchMetadata(s) })
	n.spawn(func() { n.nonKeyedLoop(s) })
	n.poke()
	return nil
}

// watchMetadata pokes whenever the metadata has changed.
func (n *Node) watchMetadata(s *system.System) {
	rev := s.Store.Snapshot().Revision()
	for s.Store.WaitForRevision(n.ctx, rev+1) == nil {
		before := rev
		rev = s.Store.Snapshot().Revision()
		// Users' writes to the same map wake nobody.
		if changes, err := s.Store.Changes(meta.Prefix, before, rev); err != nil || len(changes) > 0 {
			n.poke()
		}
	}
}

func (n *Node) systemOptions() system.Options {
	metrics := n.metrics.Group(base.SystemGroup)
	return system.Options{
		Options: n.groupOptions(base.SystemGroup), Transport: n.transport,
		NodeID: n.opts.NodeID, DataDir: n.opts.DataDir, LogMaxBytes: n.opts.LogMaxBytes, LogKeepBytes: n.opts.LogKeepBytes,
		Fatal: n.fatal, Changed: n.poke, Committed: metrics.SystemCommit, Synced: metrics.SystemRead, Charge: n.quotas.AdmitNonKeyed,
		CheckSpace: func() error {
			if !n.disk.Low.Load() {
				return nil
			}
			return &base.Error{Cause: base.ErrDiskFull, Ordinal: -1, RetryAfter: disk.SpaceInterval, Hint: fmt.Sprintf("node %s: %s", n.opts.NodeID, n.disk.Sick())}
		},
		Rejoining: func(node base.NodeID) uint64 {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.mu.rejoins[node]
		},
	}
}
