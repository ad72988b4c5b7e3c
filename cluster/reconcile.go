package cluster

import (
	"runtime"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/replica"
	"github.com/keelstate/keelstate/internal/base"
)

// reconcileLoop keeps the replicas on this node as the shard map says: it
// starts those that are new, removes those that moved away or were replaced
// by a higher generation, and opens those again whose store asks for it.
func (n *Node) reconcileLoop() {
	n.spawn(n.announceLeaders)
	for {
		changed := n.changes.wait()
		if v, err := n.metaView(); err == nil && v.Cluster() != nil {
			n.reconcile(v)
		}
		select {
		case <-n.ctx.Done():
			return
		case <-changed:
		case <-time.After(n.opts.CheckInterval):
		}
	}
}

func (n *Node) reconcile(v *meta.View) {
	n.upgrade.Follow(v)
	if !n.ownsName(v) {
		return
	}
	n.followMembers(v)
	if !founding(v) {
		n.backup.EndRestore()
	}
	if !founding(v) && n.Identity().Founding != nil {
		if err := n.changeIdentity(func(id *Identity) { id.Founding = nil }); err != nil {
			n.fatal(err)
		}
	}
	for _, rec := range v.Shards() {
		if n.asks(rec, rec.On(n.opts.NodeID)) && !n.replicas.AwaitsParent(v, rec) {
			n.reconcileBeside(rec.ID)
		}
	}
	if v.Version() >= meta.VersionRescale {
		n.findLeftovers(v)
	}
}

// maxOpening bounds the replicas that are opened or closed at once: it takes more
// waiting for the disk than computing.
func maxOpening() int { return max(4, runtime.GOMAXPROCS(0)) }

// reconcileBeside does what the record of a shard asks for on a goroutine of its
// own, so that a replica that is slow to open holds up no other. Per shard there
// is one at most; while it runs, newer records wait for the next look.
func (n *Node) reconcileBeside(id base.GroupID) {
	if !n.claimShard(id) {
		return
	}
	n.spawn(func() {
		changed := false
		select {
		case n.opening <- struct{}{}:
			// It may have waited for long: the newest record counts.
			if v, err := n.metaView(); err == nil && n.recovery.Holds(v, id) {
				n.logger.Debug("a recovery is about to start; the replica stays as it is", "group", id.String())
			} else if err == nil && n.leftOver(v, id) {
				if err := n.removeLeftover(v, id); err != nil && n.ctx.Err() == nil {
					n.logger.Error("removing a replica", "group", id.String(), "error", err)
				}
			} else if err == nil && v.Shard(id) != nil && n.ownsName(v) {
				rec := v.Shard(id)
				changed = n.reconcileShard(rec, rec.On(n.opts.NodeID))
			}
			<-n.opening
		case <-n.ctx.Done():
		}
		n.releaseShard(id)
		if changed { // not after a failure: that waits for the next regular look
			n.poke()
		}
	})
}

// claimShard gives one goroutine at a time the right to open or close a shard's replica.
func (n *Node) claimShard(id base.GroupID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	busy := n.mu.reconciling[id]
	n.mu.reconciling[id] = true
	return !busy
}

func (n *Node) releaseShard(id base.GroupID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.mu.reconciling, id)
}

// asks says whether a record asks this node, which is self in it, for anything:
// to begin a replica, to end one, or to replace one by a newer generation.
func (n *Node) asks(rec *meta.Shard, self *meta.Replica) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	have := n.mu.replicas[rec.ID]
	switch {
	case n.mu.closed:
		return false
	case n.mu.identity.Rejoin && self != nil && self.Generation > n.mu.identity.Replicas[rec.ID]:
		return false // it may have existed; finishRejoin decides
	case have == nil:
		// A node that restarts may see records that are older than what it did:
		// they ask for nothing. A replica that it had once is never had again.
		return self != nil && self.Generation >= n.mu.identity.Replicas[rec.ID]
	default:
		// A replica goes only when a committed record says so; being out of date
		// here can only delay that.
		return self == nil || self.Generation > have.Generation() || have.Stale()
	}
}

// reconcileShard does what a record asks for; it says whether a replica was begun
// or ended.
func (n *Node) reconcileShard(rec *meta.Shard, self *meta.Replica) (changed bool) {
	if !n.asks(rec, self) {
		return false
	}
	n.mu.Lock()
	have := n.mu.replicas[rec.ID]
	n.mu.Unlock()
	// What is done here can not be taken back: no restart may know less than the
	// record that asks for it.
	if err := n.system.Load().Note(); err != nil {
		n.logger.Error("noting the metadata", "error", err)
		return false
	}
	if have != nil {
		end := have.Retire
		if self != nil && self.Generation == have.Generation() {
			end = have.EndStale
		}
		if err := end(); err != nil {
			n.logger.Error("removing a replica", "group", rec.ID.String(), "error", err)
			return false
		}
		n.setReplica(rec.ID, nil)
	}
	if self == nil {
		return have != nil
	}
	r, err := n.replicas.Open(rec, *self)
	if err != nil {
		n.logger.Error("opening a replica", "group", rec.ID.String(), "error", err)
		return have != nil
	}
	n.setReplica(rec.ID, r)
	r.Run(rec)
	return true
}

func (n *Node) setReplica(g base.GroupID, r *replica.Replica) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if r == nil {
		delete(n.mu.replicas, g)
		return
	}
	n.mu.replicas[g] = r
}

// checkLoop does what has to be looked at from time to time.
func (n *Node) checkLoop() {
	timer := time.NewTimer(n.opts.CheckInterval)
	defer timer.Stop()
	for {
		changed := n.changes.wait()
		select {
		case <-n.ctx.Done():
			return
		case <-timer.C:
		case <-changed:
			// A founding goes on at every change, other duties have time.
			if v, err := n.metaView(); err != nil || !founding(v) {
				continue
			}
		}
		timer.Reset(n.opts.CheckInterval)
		if s := n.system.Load(); s != nil {
			if err := s.Note(); err != nil {
				n.logger.Warn("noting the metadata", "error", err)
			}
		}
		v, err := n.metaView()
		if err != nil || v.Cluster() == nil {
			n.resumeFounding()
			continue
		}
		s := n.system.Load()
		n.renewOwnRecord(s, v)
		n.witness.WithdrawRejoin(n.ctx, s, v)
		if _, err := s.Leading(); err == nil {
			n.leadSystem(s, v)
		}
		if err := s.SnapshotIfLarge(); err != nil {
			n.logger.Warn("system snapshot", "error", err)
		}
		n.reportDamage()
	}
}

// founding says whether the cluster's founding has not ended yet.
func founding(v *meta.View) bool { return v.FoundingUnderWay() }
