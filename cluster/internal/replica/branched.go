package replica

import (
	"sync/atomic"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/sweeper"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/console"
	"github.com/keelstate/keelstate/raftfsm"
)

// sweeping is the leader's upkeep of branched state.
type sweeping struct {
	sweeper.Sweeper
	running atomic.Bool
}

// Census counts the marks and branches of each branched state. Only a leader has one.
func (r *Replica) Census() []sweeper.Census {
	if _, err := r.Leading(); err != nil {
		return nil
	}
	return r.sweeping.Census()
}

// censusOf is one state's census for the console, or nil if this replica has not counted it.
func (r *Replica) censusOf(id engine.FamilyID) *console.Census {
	for _, c := range r.Census() {
		if c.State != id {
			continue
		}
		out := &console.Census{Shards: 1, Marks: c.Marks, Branches: c.Branches, GarbageBytes: c.GarbageBytes}
		if c.OldestMark != nil {
			out.OldestMs, out.OldestLabel = c.OldestMark.CreatedMs, c.OldestMark.Label
		}
		return out
	}
	if _, err := r.Leading(); err == nil && r.machine.Header().Declaration(id) == nil {
		return &console.Census{Shards: 1} // the shard has had no request for it
	}
	return nil
}

// checkBranched starts a round of the sweeper. The check loop of every replica calls it.
func (r *Replica) checkBranched() {
	if _, err := r.Leading(); err != nil || sweeper.Count(r.machine.Header()) == 0 {
		r.sweeping.Forget()
		return
	}
	if !r.sweeping.running.CompareAndSwap(false, true) {
		return
	}
	r.Spawn(func() {
		defer r.sweeping.running.Store(false)
		v, err := r.host.View()
		plans := err == nil && v.RequireVersion(meta.Version5, "planning sweeps") == nil
		if err := r.sweeping.Round(sweeper.Shard{Machine: r.machine, Write: r.WriteOwn,
			Ended: r.sessionEnded, Plans: plans}); err != nil {
			r.Logger.Debug("sweeping branched state", "error", r.Suspect(err))
		}
	})
}

// sessionEnded takes a session that this copy of the metadata has not heard of yet for alive.
func (r *Replica) sessionEnded(id base.SessionID) bool {
	v, err := r.host.View()
	return err == nil && id < v.NextSessionID() && !v.SessionAlive(id)
}

// WriteOwn logs a request of the leader's own, which has no session.
func (r *Replica) WriteOwn(req *raftfsm.Request) error {
	stamp, err := r.stampEntry()
	if err != nil {
		return err
	}
	encoded, err := raftfsm.AppendRequest(nil, req)
	if err != nil {
		return err
	}
	out, err := r.Command(r.Ctx, raftfsm.AppendWrite(nil, stamp, 0, encoded))
	if err != nil {
		return err
	}
	return out.Results[0].Failure()
}
