package replica

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/rescale"
	"github.com/keelstate/keelstate/cluster/transport"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// What a replica looks after at every check interval.

// Run starts the goroutines of a replica that was opened and is known to its node.
func (r *Replica) Run(rec *meta.Shard) {
	if r.Raft != nil {
		r.Spawn(r.checkLoop)
		r.Spawn(r.watchLag)
		if (rec.Origin != nil || rec.Source != nil) && rec.PreferredLeader == r.node.opts.NodeID {
			r.Spawn(func() { r.Campaign(childTerm) })
		}
	}
}

// checkLoop looks after one running replica, beside the others: a peer that
// does not answer holds up only what waits for it.
func (r *Replica) checkLoop() {
	for range raftgroup.Ticks(r.Ctx, r.node.opts.CheckInterval) {
		if v, err := r.host.View(); err == nil && v.Cluster() != nil {
			r.check(v)
		}
	}
}

// check looks after one running replica: its log's size, and, as the leader,
// the clock, ended sessions, declarations, membership and balance.
func (r *Replica) check(v *meta.View) {
	r.findStale()
	if err := r.snapshotIfLarge(); err != nil {
		r.Logger.Warn("taking a snapshot", "error", err)
	}
	if r.machine.Header().Undropped > 0 {
		// The space of dropped states is given back once their drop is durable.
		r.purging = purgeRounds
		if err := r.Flush(); err != nil {
			r.Logger.Warn("flushing for dropped states", "error", err)
		}
	}
	if _, err := r.machine.DurableIndex(); err != nil {
		r.Logger.Warn("reading the durable index", "error", err)
	}
	r.checkMarks()
	r.replaceBloatedSnapshot()
	r.checkExpiry()
	r.checkBranched()
	r.checkSpace()
	r.checkFeeds(v)
	r.checkTuning()
	r.load.sample(r.machine.Header(), time.Now())
	r.checkReshaping(v)
	if !r.alone && r.lag.level.Load() && r.Unready() == "" {
		r.alone = r.removeReplaced()
	}
	o, err := r.Leading()
	if err != nil {
		r.balanceSince = time.Time{}
		return
	}
	if err := r.renew(v); err != nil {
		r.Logger.Debug("entering the incarnation of a recovery", "error", err)
	}
	polled := r.PollMembers()
	r.steerClock(o, polled)
	r.tickForTimers()
	if err := r.forget(v); err != nil {
		r.Logger.Debug("forgetting sessions", "error", err)
	}
	if err := r.declareAll(r.Ctx, v); err != nil {
		r.Logger.Debug("declaring states", "error", err)
	}
	if err := r.drop(v); err != nil {
		r.Logger.Debug("dropping states", "error", err)
	}
	if r.purging > 0 {
		// An idle shard needs an entry for it, on every replica.
		r.purging--
		if _, err := r.Command(r.Ctx, raftfsm.AppendTick(nil, o.Clock.NowMs())); err != nil {
			r.Logger.Debug("purging dropped states", "error", err)
		}
	}
	if rec := v.Shard(r.ID); rec != nil {
		if !r.HasMembers(raftgroup.MembersOf(rec)) {
			ctx, cancel := context.WithTimeout(r.Ctx, rescale.Timeout(r.node.opts.ElectionTimeout))
			defer cancel()
			if _, err := r.followRecord(ctx); err != nil && !errors.Is(err, base.ErrNotReady) && !errors.Is(err, base.ErrNotLeader) {
				r.Logger.Warn("changing the members", "error", err)
			}
		}
		if r.machine.Header().Fence == 0 { // who leads then leads for a reason
			r.balance(rec, polled)
		}
	}
}

// purgeRounds is for how many looks the leader goes on with ticks after its own
// dropped families are gone: the others may be a little later.
const purgeRounds = 5

// snapshotIfLarge cuts the log by bytes (W2): first a flush beside the apply
// goroutine, then a snapshot, keeping what followers that are a little behind
// need, and more, up to a bound, for one that is alive and further behind.
func (r *Replica) snapshotIfLarge() error {
	due, late := r.node.opts.snapshotSizes(r.ID, r.keptBytes.Load())
	size := r.Log.Bytes()
	if size < due {
		return nil
	}
	if others := r.node.snapshots.Add(1) - 1; others > 0 && size < late || !r.snapping.CompareAndSwap(false, true) {
		r.node.snapshots.Add(-1)
		return nil
	}
	r.Spawn(func() {
		defer r.node.snapshots.Add(-1)
		r.snapshotAndRelease()
	})
	return nil
}

// snapshotSizes returns the size of a log from which it is cut, and the one from which that no
// longer waits for the node's other snapshots. kept is its size after the last cut.
func (o *Options) snapshotSizes(shard base.GroupID, kept uint64) (due, late uint64) {
	// What is kept for a slow follower must not call for a snapshot again and
	// again: only growth does.
	growth := o.LogMaxBytes - o.LogKeepBytes
	late = max(o.LogMaxBytes, kept+growth)
	// Logs that grow alike would all be cut at once, so each is cut up to a quarter early.
	return late - uint64(crc32.ChecksumIEEE(fmt.Append(nil, o.NodeID, shard, kept)))%256*(growth/1024), late
}

// takeSnapshot takes a Raft snapshot and cuts the log behind it, keeping about
// keep bytes. It returns the engine index that is safe on disk.
func (r *Replica) takeSnapshot(ctx context.Context, keep uint64) (uint64, error) {
	if err := r.Flush(); err != nil {
		return 0, err
	}
	rc := r.Reloadable(r.Log, keep)
	if slow, ok := r.slowest(); ok && r.Log.BytesFrom(slow+1) <= r.node.opts.LogHardBytes {
		if last, err := r.Log.LastIndex(); err == nil && last > slow {
			// raft counts from the last entry at the time of the cut: leave room
			// for what is written until then, as far as the bound allows.
			most := r.Reloadable(r.Log, r.node.opts.LogHardBytes).TrailingLogs
			rc.TrailingLogs = max(rc.TrailingLogs, min(2*(last-slow), most))
		}
	}
	if err := r.Raft.ReloadConfig(rc); err != nil {
		return 0, err
	}
	if err := r.AwaitIn(ctx, r.Raft.Snapshot()); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return 0, err
	}
	return r.machine.DurableIndex()
}

// Flush makes the store durable.
func (r *Replica) Flush() error {
	store, release, err := r.machine.Store()
	if err != nil {
		return err
	}
	defer release()
	return store.Flush()
}

// slowest is the lowest last index of the voters and learners that answer now;
// only a leader knows.
func (r *Replica) slowest() (uint64, bool) {
	if _, err := r.Leading(); err != nil {
		return 0, false
	}
	low, any := uint64(0), false
	for _, a := range r.PollMembers() {
		if !any || a.LastIndex < low {
			low, any = a.LastIndex, true
		}
	}
	return low, any
}

// steerClock polls a quorum's clocks for the shard clock (W5).
func (r *Replica) steerClock(o *raftgroup.Office, answers map[raft.ServerID]transport.TermAnswer) {
	defer o.ClockPoll.Done.Store(true)
	voters, self, err := r.Voters()
	if err != nil {
		return
	}
	var readings []int64
	if self {
		readings = append(readings, r.node.opts.WallClock().UnixMilli())
	}
	for _, s := range voters {
		if a, ok := answers[s.ID]; ok {
			readings = append(readings, a.WallClock/int64(time.Millisecond))
		}
	}
	if target, ok := raftgroup.AgreedClock(readings, len(voters)/2+1); ok {
		o.Clock.Steer(target)
	}
}

// forget tells the shard's log which sessions have ended since the last time.
func (r *Replica) forget(v *meta.View) error {
	h := r.machine.Header()
	after := h.Forgotten
	if h.Sessions == 0 {
		return nil // nothing to forget
	}
	// All of them: many sessions may have ended at one revision, and the entry
	// says that all up to its revision are forgotten.
	ended, complete := v.Ended(after, 0)
	if !complete {
		return r.forgetDead()
	}
	if len(ended) == 0 {
		return nil
	}
	ids := make([]base.SessionID, len(ended))
	for i, e := range ended {
		ids[i] = e.ID
	}
	_, err := r.Command(r.Ctx, raftfsm.AppendForget(nil, ended[len(ended)-1].Revision, ids))
	return err
}

// forgetDead is for a shard that has missed so much that the list of ended
// sessions was cut: it compares what it remembers with what lives. The view is
// taken after the sessions were read: one that is not in it then has ended.
func (r *Replica) forgetDead() error {
	view, err := r.machine.View()
	if err != nil {
		return err
	}
	known, err := view.SessionIDs()
	view.Close()
	if err != nil {
		return r.Suspect(err)
	}
	v, err := r.host.View()
	if err != nil {
		return err
	}
	var gone []base.SessionID
	for _, id := range known {
		// A session that this copy of the metadata has not heard of yet lives.
		if id < v.NextSessionID() && !v.SessionAlive(id) {
			gone = append(gone, id)
		}
	}
	_, err = r.Command(r.Ctx, raftfsm.AppendForget(nil, v.Revision(), gone))
	return err
}

// drop removes the states that were dropped.
func (r *Replica) drop(v *meta.View) error {
	h := r.machine.Header()
	var ids []engine.FamilyID
	for _, d := range v.Dropped() {
		if h.Declaration(engine.FamilyID(d.ID)) != nil {
			ids = append(ids, engine.FamilyID(d.ID))
		}
	}
	if len(ids) == 0 {
		return nil
	}
	_, err := r.Command(r.Ctx, raftfsm.AppendDrop(nil, ids))
	return err
}

// balance hands the office to the preferred leader once that one has been
// healthy and level for a while.
func (r *Replica) balance(rec *meta.Shard, polled map[raft.ServerID]transport.TermAnswer) {
	if rec.PreferredLeader == "" || rec.PreferredLeader == r.node.opts.NodeID {
		r.balanceSince = time.Time{}
		return
	}
	var to *meta.Replica
	for i := range rec.Replicas {
		if rec.Replicas[i].Node == rec.PreferredLeader && rec.Replicas[i].Role == meta.RoleVoter {
			to = &rec.Replicas[i]
		}
	}
	last, err := r.Log.LastIndex()
	if to == nil || err != nil {
		return
	}
	a, ok := polled[raft.ServerID(to.ReplicaID)]
	if !ok || a.LastIndex+1000 < last || r.sendsSnapshot(polled) || r.LacksMember(raftgroup.MembersOf(rec)) {
		r.balanceSince = time.Time{}
		return
	}
	switch {
	case r.balanceSince.IsZero():
		r.balanceSince = time.Now()
	case time.Since(r.balanceSince) >= r.node.opts.BalanceDelay:
		r.balanceSince = time.Time{}
		if !r.fitToLead(to.Node) {
			return
		}
		r.Logger.Info("handing over to the preferred leader", "to", string(to.Node))
		ctx, cancel := context.WithTimeout(r.Ctx, raftgroup.ConfigTimeout)
		defer cancel()
		if err := r.TransferTo(ctx, to.Node); err != nil {
			r.Logger.Warn("handing over", "error", err)
		}
	}
}
