package replica

import (
	"context"
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/raftfsm"
)

// What the queries of cluster version 4 need before and after they are answered.

const (
	// timerPause spaces out the looks of a waiting reader while timers are being set.
	timerPause = 10 * time.Millisecond
	// longestTimerWait is above what a server lets a read wait.
	longestTimerWait = time.Minute
)

// prepareQuery is declareForRead for any query. It tells expiry what the query needs of the leader.
func (r *Replica) prepareQuery(ctx context.Context, route Route, q *state.Query, expiry *ttlRead) error {
	if err := r.declareForRead(ctx, route, q.State); err != nil {
		return err
	}
	switch {
	case q.Kind == state.QueryChanges && q.Groups != nil: // its expiry times need no clock
		return r.declareFeed(ctx, route, &q.Groups.Feed)
	case q.Kind.OfTimers():
		d := r.machine.Header().Declaration(q.State)
		expiry.atLeader, expiry.needsTick = true, expiry.needsTick || d != nil && d.Kind == state.KindProcessingTimers
	}
	expiry.names(r, q.State)
	if q.Kind != state.QueryRange && q.Kind != state.QueryWatermark {
		return nil
	}
	v, err := r.host.View()
	if err == nil && v.Version() < meta.Version4 {
		v, err = r.host.SyncView(ctx) // the version may just have been raised
	}
	if err != nil {
		return err
	}
	return v.RequireVersion(meta.Version4, "reading a range or a watermark")
}

// awaiter returns GroupAnswer.Await for an answer from h.
func (r *Replica) awaiter(h *raftfsm.Header, q *state.Query, a *state.Answer) func(context.Context) {
	if a.Found || q.Kind != state.QueryDueTimers && (q.Kind != state.QueryChanges || q.Groups.Feed.Start == state.FeedNow) {
		return nil
	}
	id, sequence, timers := q.State, h.Sequence, q.Kind == state.QueryDueTimers
	var nextMs uint64
	if h.Declaration(id).Kind == state.KindProcessingTimers {
		nextMs = a.Groups.NextMs
	}
	return func(ctx context.Context) {
		select {
		case <-ctx.Done():
		case <-r.Ctx.Done():
		case <-r.whenDue(nextMs):
			_ = r.freshenClock(ctx, 0) // the read that follows reports a failure
		case <-r.machine.News(id, sequence):
			if timers {
				time.Sleep(timerPause)
			}
		}
	}
}

// whenDue fires when the leader's clock may have reached a time; never for 0.
func (r *Replica) whenDue(timeMs uint64) <-chan time.Time {
	if timeMs == 0 {
		return nil
	}
	o, err := r.Leading()
	if err != nil || r.node.opts.ManualClock {
		return time.After(timerPause)
	}
	leftMs := min(timeMs-min(timeMs, o.Clock.NowMs()), uint64(longestTimerWait.Milliseconds()))
	return time.After(time.Duration(leftMs+1) * time.Millisecond)
}

// tickForTimers keeps the clock of an idle shard current, as for a TTL, so that it can be merged.
func (r *Replica) tickForTimers() {
	if !slices.ContainsFunc(r.machine.Header().Declarations(), func(d *state.Declaration) bool { return d.Kind == state.KindProcessingTimers }) {
		return
	}
	if err := r.freshenClock(r.Ctx, idleTickMs); err != nil {
		r.Logger.Debug("logging the time for timers", "error", err)
	}
}
