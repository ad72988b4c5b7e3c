package replica

import (
	"context"
	"errors"
	"math"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/cluster/internal/sweeper"
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/raftfsm"
)

// feeding is a replica's part of change feeds.
type feeding struct {
	known     atomic.Pointer[knownFeeds]
	retention sweeper.Retention
	trimming  atomic.Bool
	// refreshes is held in part while a refresh is proposed, and whole while a TTL is changed. So
	// no refresh is logged after a TTL without them, where a feed would not show it.
	refreshes *semaphore.Weighted
}

const allRefreshes = math.MaxInt64

// knownFeeds are those of one set of states, in the order of their ids.
type knownFeeds struct {
	states any
	all    []feed.Settings
}

func (f *feeding) in(v *meta.View) []feed.Settings {
	if k := f.known.Load(); k != nil && k.states == v.StatesTag() {
		return k.all
	}
	k := &knownFeeds{states: v.StatesTag()}
	for _, d := range v.States() {
		if settings, err := v.Feed(d); err == nil && settings.On() { // listing the states reports the error
			k.all = append(k.all, settings)
		}
	}
	f.known.Store(k)
	return k.all
}

// lacksFeed says whether the shard has yet to log a feed, as after a rollback. Writes wait for
// that, or they would be missing in it.
func (r *Replica) lacksFeed(h *raftfsm.Header, v *meta.View, req *raftfsm.Request) bool {
	for _, f := range r.feeding.in(v) {
		if h.Declaration(engine.FamilyID(f.ID)) != nil {
			continue
		}
		source := engine.FamilyID(feed.Source(v.StateByID(f.ID).Function))
		for id := range req.States() {
			if id == source {
				return true
			}
		}
	}
	return false
}

// proposeRefresh logs a command that refreshes values of a state, unless reads no longer do that.
func (r *Replica) proposeRefresh(ctx context.Context, id engine.FamilyID, cmd []byte) error {
	if r.feeding.refreshes.Acquire(ctx, 1) != nil {
		return raftgroup.NotServed(ctx)
	}
	defer r.feeding.refreshes.Release(1)
	if d := r.machine.Header().Declaration(id); d != nil && !d.TTL.RefreshOnRead {
		return errExpiredMeanwhile // the read starts again under the new TTL
	}
	return r.repeatable(ctx, cmd)
}

// lateTimestamp returns the timestamp to log for a write in event time. One in a period that a
// shorter TTL has expired is hidden by the shard's floor, which a merge may lower before the feed
// is read. So it is dated back to where the present TTL expires it too, as far as 1970 allows.
func lateTimestamp(h *raftfsm.Header, v *meta.View, d *state.Declaration, given uint64) uint64 {
	if given == 0 || given > d.Expiry.Floor || d.TTL.Ms == 0 {
		return given
	}
	now, source := d.Expiry.EventTime(&d.TTL, h.ClockMs), v.StateByID(uint32(d.ID))
	if source == nil || now <= d.TTL.Ms {
		return given
	}
	if settings, err := v.Feed(source); err != nil || !settings.On() {
		return given
	}
	return min(given, now-d.TTL.Ms)
}

// declareFeed is declareForRead for the feed that a query expects.
func (r *Replica) declareFeed(ctx context.Context, route Route, q *state.FeedQuery) error {
	if q.ID == 0 {
		return base.Invalid("feed_position.feed", "give the id in the declaration's feed; if there is none, declare the state with a feed")
	}
	err := r.declareForRead(ctx, route, q.ID)
	if errors.Is(err, base.ErrUndeclared) {
		return feed.Expired(feed.SwitchedOff)
	}
	return err
}

// checkFeeds starts a round of trimming. The check loop of every replica calls it.
func (r *Replica) checkFeeds(v *meta.View) {
	feeds := r.feeding.in(v)
	if _, err := r.Leading(); err != nil || len(feeds) == 0 || !r.feeding.trimming.CompareAndSwap(false, true) {
		return
	}
	r.Spawn(func() {
		defer r.feeding.trimming.Store(false)
		clock, err := r.ttlClock()
		if err == nil {
			err = r.feeding.retention.Round(sweeper.Shard{Machine: r.machine, Write: r.WriteOwn}, feeds, clock.NowMs())
		}
		if err != nil {
			r.Logger.Debug("trimming change feeds", "error", r.Suspect(err))
		}
	})
}
