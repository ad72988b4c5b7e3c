package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

const (
	// expiryBytes is the size at which an Expiry command takes no more keys.
	expiryBytes = 256 << 10
	// expiredPerRead bounds the expired keys that one read notes for removal.
	expiredPerRead = 256
	// maxRefreshBytes bounds the memory for the keys that one read refreshes.
	maxRefreshBytes = 32 << 20
	// readAttempts bounds how often a read starts again after errExpiredMeanwhile.
	readAttempts = 3
)

// errExpiredMeanwhile says that a value expired, or its TTL changed, between a read and its refresh.
var errExpiredMeanwhile = errors.New("a value expired before it was refreshed")

// repeatable proposes a command that does no harm if it is applied twice, so every
// failure may be retried.
func (r *Replica) repeatable(ctx context.Context, cmd []byte) error {
	_, err := r.Command(ctx, cmd)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return raftgroup.NotServed(ctx)
	case base.OutcomeOf(err) == base.OutcomeUnknown:
		return &base.Error{Cause: base.ErrNotReady, Ordinal: -1, Hint: "logging the time of a state with a TTL: " + err.Error()}
	}
	return err
}

// proposeExpiry logs an action on any number of keys.
func (r *Replica) proposeExpiry(ctx context.Context, action raftfsm.ExpiryAction, d *state.Declaration, keys [][]byte) error {
	for len(keys) > 0 {
		n := 0
		for size := 0; n < len(keys) && size < expiryBytes; n++ {
			size += len(keys[n])
		}
		part := keys[:n]
		keys = keys[n:]
		clock, err := r.ttlClock()
		if err != nil {
			return err
		}
		e := raftfsm.Expiry{Action: action, State: d.ID, Keys: part}
		if action == raftfsm.ExpiryRefresh && !d.TTL.EventTime {
			e.Timestamp = clock.TimestampMs(r.node.opts.WallClock(), d.TTL.Ms)
		}
		if cmd := raftfsm.AppendExpiry(nil, clock.NowMs(), e); action == raftfsm.ExpiryRefresh {
			err = r.proposeRefresh(ctx, d.ID, cmd)
		} else {
			err = r.repeatable(ctx, cmd)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ttlRead is what a read has to do for the states with a TTL that it names. The zero
// value is ready, and costs nothing if there are none.
type ttlRead struct {
	states    map[engine.FamilyID]*readState
	needsTick bool
	atLeader  bool
	bytes     int
}

type readState struct {
	refresh, expired [][]byte
	oldest           uint64 // timestamp among refresh
}

// names notes a state of the read.
func (t *ttlRead) names(r *Replica, id engine.FamilyID) {
	d := r.machine.Header().Declaration(id)
	if d == nil || !d.TTL.Used() {
		return
	}
	r.cleanup.accessed(d)
	if t.states == nil {
		t.states = map[engine.FamilyID]*readState{}
	}
	if t.states[id] == nil {
		t.states[id] = &readState{}
	}
	t.atLeader = t.atLeader || d.TTL.Ms != 0
	t.needsTick = t.needsTick || followsClock(d)
}

// view is replica.view with a shard clock that is fresh enough.
func (t *ttlRead) view(ctx context.Context, r *Replica, route Route) (*raftfsm.ReadView, error) {
	if t.atLeader { // ticks, refreshes and clean-ups are the leader's
		route.Consistency.AnyReplica = false
	} else if route.Consistency.AnyReplica { // their TTLs have been removed, so nothing more expires
		t.states = nil
	}
	if t.needsTick && r.Healthy() == nil {
		if err := r.freshenClock(ctx, freshClockMs); err != nil {
			return nil, err
		}
	}
	return r.view(ctx, route)
}

// observe collects the keys that reads of v meet.
func (t *ttlRead) observe(v *raftfsm.ReadView) {
	if t.states == nil {
		return
	}
	v.Observe(func(id engine.FamilyID, key []byte, timestamp uint64) {
		s, d := t.states[id], v.Declaration(id)
		switch {
		case s == nil:
		case timestamp <= d.Horizon(v.ClockMs):
			if !d.TTL.NoReadCleanup && len(s.expired) < expiredPerRead {
				s.expired = append(s.expired, bytes.Clone(key))
			}
		case d.TTL.RefreshOnRead && t.bytes <= maxRefreshBytes:
			if len(s.refresh) == 0 || timestamp < s.oldest {
				s.oldest = timestamp
			}
			s.refresh = append(s.refresh, bytes.Clone(key))
			t.bytes += len(key) + 24
		}
	})
}

// finish logs the refreshes of what was read since the last call, and has the
// expired values removed in the background.
func (t *ttlRead) finish(ctx context.Context, r *Replica, v *raftfsm.ReadView) error {
	if t.bytes > maxRefreshBytes {
		return &base.Error{Cause: base.ErrTooLarge, Field: "queries", Ordinal: -1,
			Hint: fmt.Sprintf("the read would refresh more than %d bytes of keys; read fewer keys or smaller pages", maxRefreshBytes)}
	}
	t.bytes = 0
	var missed error
	for id, collected := range t.states {
		s, d := *collected, v.Declaration(id)
		*collected = readState{}
		r.cleanup.found(id, s.expired)
		if len(s.refresh) == 0 {
			continue
		}
		if err := r.proposeExpiry(ctx, raftfsm.ExpiryRefresh, d, s.refresh); err != nil {
			return err
		}
		if h := r.machine.Header(); h.Declaration(id) != nil && s.oldest <= h.Declaration(id).Horizon(h.ClockMs) {
			missed = errExpiredMeanwhile
		}
	}
	return missed
}

// answerRefreshed answers a read such that the values it returns were refreshed. If
// a collection keeps losing elements, the last answer stands: it was true when read.
func (r *Replica) answerRefreshed(ctx context.Context, req *ReadRequest) (reply *ReadReply, err error) {
	for range readAttempts {
		if reply, err = r.answer(ctx, req); !errors.Is(err, errExpiredMeanwhile) {
			return reply, err
		}
	}
	return reply, nil
}
