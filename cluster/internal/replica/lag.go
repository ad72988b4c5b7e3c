package replica

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
)

// lag is how a replica stands to its leader. raft tells a follower no commit index
// beyond its own log, so that one that has yet to get a million entries looks
// level: the leader is asked.
type lag struct {
	// level: since it was started the replica has led, or has applied all that its
	// leader's log held when it was first asked.
	level atomic.Bool
	// leaderLast is the end of the leader's log when it was last asked.
	leaderLast atomic.Uint64
	// memberAt is the index of a configuration that has the replica.
	memberAt atomic.Uint64
	// heard is when a leader was last known; at first, when the replica was started.
	heard raftgroup.Moment
	// first is what the leader held when it was first asked, 0 before; owned by
	// watchLag.
	first uint64
}

// levelLooks is how many check intervals pass between two looks of a replica that
// is level.
const levelLooks = 5

// leaderPatience is for how many election timeouts a shard may be without a leader
// until a restarted replica counts as ready all the same.
const leaderPatience = 20

// watchLag compares the replica with its leader: often until it is level, and from
// time to time after that.
func (r *Replica) watchLag() {
	r.lag.heard.Set(time.Now())
	for {
		changed := r.host.Changed()
		r.compare()
		pause := levelLooks * r.node.opts.CheckInterval
		if !r.lag.level.Load() {
			pause = r.node.opts.CheckInterval / levelLooks
		} else {
			changed = nil
			pause -= time.Duration(time.Now().UnixNano()) % r.node.opts.CheckInterval // together with the checks
		}
		timer := time.NewTimer(pause)
		select {
		case <-r.Ctx.Done():
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
		if r.Ctx.Err() != nil {
			return
		}
	}
}

// compare asks the leader for the end of its log.
func (r *Replica) compare() {
	if _, err := r.Leading(); err == nil {
		r.lag.heard.Set(time.Now())
		r.lag.leaderLast.Store(0)
		r.lag.level.Store(true)
		r.dropFetches()
		return
	}
	leader := r.LeaderNode()
	if leader == "" || leader == r.node.opts.NodeID {
		return
	}
	r.lag.heard.Set(time.Now())
	ctx, cancel := context.WithTimeout(r.Ctx, r.node.opts.ElectionTimeout)
	defer cancel()
	a, err := r.Poll.Poll(ctx, leader, r.ID)
	if err != nil || !a.Known {
		return
	}
	r.lag.leaderLast.Store(a.LastIndex)
	if r.lag.first == 0 {
		r.lag.first = a.LastIndex
	}
	// What a leader had not committed may have gone with it.
	has, all := r.progress()
	if all && has >= min(r.lag.first, a.LastIndex) {
		r.lag.level.Store(true)
	}
	if has >= a.LastIndex {
		r.dropFetches()
	}
}

// progress is the last index up to which the replica has applied everything; level
// says that this is all that raft gave to its state machine.
func (r *Replica) progress() (index uint64, level bool) {
	given := r.Raft.AppliedIndex()
	has, _ := r.machine.Applied()
	if has >= r.Log.NewestCommandAtOrBelow(given) { // the rest never reaches it
		return max(has, given), true
	}
	return has, false
}

// behind says by how much the replica is too far behind its leader, or that it does
// not know yet; empty if it is near enough.
//
// A restarted replica whose shard has no leader cannot know. It counts as near
// enough after a while if other groups of its node have leaders: then it is the
// shard that is lost, not this node that is cut off, and neither waiting here nor
// restarting other nodes later makes it better or worse. Whether a shard has a
// quorum is told by the cluster's status, not by a node's readiness.
func (r *Replica) behind() string {
	if r.lag.level.Load() {
		has, _ := r.progress()
		if newest := max(r.lag.leaderLast.Load(), r.Raft.CommitIndex()); newest > has+r.node.opts.AppliedLagBound {
			return fmt.Sprintf("replica of %s is %d entries behind", r.ID, newest-has)
		}
		return ""
	}
	if _, err := r.Leading(); err == nil {
		return ""
	}
	if r.LeaderNode() != "" {
		return fmt.Sprintf("replica of %s is catching up with its leader", r.ID)
	}
	age, started := r.lag.heard.Age(time.Now())
	if !started || age < leaderPatience*r.node.opts.ElectionTimeout {
		return fmt.Sprintf("replica of %s has not heard of a leader yet", r.ID)
	}
	if !r.host.Connected() {
		return fmt.Sprintf("replica of %s has heard of no leader, nor has any other group of this node", r.ID)
	}
	return ""
}

// member says whether the replica is in its shard's configuration: in the committed
// one, or, before it has heard of any, in the newest that it has.
func (r *Replica) member() bool {
	var servers []raft.Server
	self := func(s raft.Server) bool { return s.ID == raft.ServerID(r.Replica) }
	if index, conf := r.machine.Configuration(); index > 0 {
		if index == r.lag.memberAt.Load() { // readiness asks often, and decoding is slow
			return true
		}
		servers = raft.DecodeConfiguration(conf).Servers
		if slices.ContainsFunc(servers, self) {
			r.lag.memberAt.Store(index)
		}
	} else if f := r.Raft.GetConfiguration(); f.Error() == nil {
		servers = f.Configuration().Servers
	}
	return slices.ContainsFunc(servers, self)
}
