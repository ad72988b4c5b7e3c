package replica

import (
	"context"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

// freshClockMs is how old the shard clock may be for a read of a state with a TTL (W5).
const freshClockMs = 50

// ttlClock returns the leader's clock once it was compared with a quorum's. A new
// leader starts at the last logged time, which may be long ago.
func (r *Replica) ttlClock() (*raftgroup.LeaderClock, error) {
	o, err := r.Leading()
	if err != nil {
		return nil, err
	}
	if !o.ClockPoll.Done.Load() {
		o.ClockPoll.Once.Do(func() { r.steerClock(o, r.PollMembers()) })
	}
	return o.Clock, nil
}

// stampWrite sets the timestamps of a request's mutations. An event time is kept only
// for states in event time, so nothing new is logged for states without a TTL.
func (r *Replica) stampWrite(v *meta.View, req *raftfsm.Request) error {
	h := r.machine.Header()
	var clock *raftgroup.LeaderClock
	var wall time.Time
	if r.needsClock(h, v, req) {
		var err error
		if clock, err = r.ttlClock(); err != nil {
			return err
		}
		wall = r.node.opts.WallClock()
	}
	for i := range req.Mutations {
		m := &req.Mutations[i]
		d := h.Declaration(m.State)
		if d == nil || !d.TTL.Used() {
			m.Timestamp = 0
			continue
		}
		if !d.TTL.EventTime {
			m.Timestamp = clock.TimestampMs(wall, d.TTL.Ms)
		} else {
			m.Timestamp = lateTimestamp(h, v, d, m.Timestamp)
		}
		r.cleanup.accessed(d)
	}
	return nil
}

// needsClock says whether the request may store the time, or be decided by it.
func (r *Replica) needsClock(h *raftfsm.Header, v *meta.View, req *raftfsm.Request) bool {
	if req.Ownership.Job != 0 || len(r.feeding.in(v)) > 0 {
		return true
	}
	for id := range req.States() {
		if d := h.Declaration(id); d != nil && (d.TTL.Used() || d.Kind == state.KindProcessingTimers) {
			return true
		}
	}
	for i := range req.Mutations {
		if m := &req.Mutations[i]; m.Op == state.OpBranch {
			switch branch.ActionOf(m.Value) {
			case branch.Open, branch.Mark, branch.Copy: // these store the time of their creation
				return true
			}
		}
	}
	return false
}

// followsClock says whether the shard clock alone makes values of the state expire.
func followsClock(d *state.Declaration) bool {
	return d.TTL.Ms != 0 && (!d.TTL.EventTime || d.TTL.IdleMs != 0)
}

// freshenClock logs a tick if the shard clock is more than maxAgeMs behind. Callers
// that wait together share one tick.
func (r *Replica) freshenClock(ctx context.Context, maxAgeMs uint64) error {
	clock, err := r.ttlClock()
	if err != nil {
		return err
	}
	if r.node.opts.ManualClock {
		maxAgeMs = 0
	}
	arrived := clock.NowMs()
	fresh := func() bool { return r.machine.Header().ClockMs+maxAgeMs >= arrived }
	if fresh() {
		return nil
	}
	select {
	case r.ticking <- struct{}{}:
		defer func() { <-r.ticking }()
	case <-ctx.Done():
		return raftgroup.NotServed(ctx)
	}
	if fresh() {
		return nil
	}
	return r.repeatable(ctx, raftfsm.AppendTick(nil, clock.NowMs()))
}
