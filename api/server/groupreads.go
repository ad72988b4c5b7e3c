package server

import (
	"context"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/cluster"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

// Queries of key groups: owners, due timers, changes and watermarks.

const (
	maxWait        = 10 * time.Second
	smallPageBytes = 32 << 10
)

// groupQuery returns nil for a query without key groups.
func groupQuery(q *keelstatepb.Query) (*state.GroupQuery, *base.Error) {
	kind, p := state.QueryKind(q.GetKind()), q.GetFeedPosition()
	switch start := q.GetFeedStart(); {
	case q.TimerShare != nil && kind != state.QuerySweepTimers:
		return nil, base.Invalid("timer_share", "only a sweep of timers has one")
	case q.WatermarkMs != nil && !kind.OfTimers():
		return nil, base.Invalid("watermark_ms", "only a query of due timers has one")
	case (p != nil || start != 0) && kind != state.QueryChanges:
		return nil, base.Invalid("feed_position", "only a query of changes has one")
	case start < 0 || start > keelstatepb.FeedStart_FEED_START_OLDEST:
		return nil, badEnum("feed_start", int32(start))
	case q.KeyGroups == nil:
		return nil, nil
	}
	g := &state.GroupQuery{Groups: keygroup.Range{Lo: keygroup.Group(q.KeyGroups.GetLo()), Hi: keygroup.Group(q.KeyGroups.GetHi())}, WatermarkMs: q.WatermarkMs,
		Feed: state.FeedQuery{Start: state.FeedStart(q.GetFeedStart()), Incarnation: p.GetIncarnation()}}
	g.Share = state.TimerShare{Partitions: q.GetTimerShare().GetPartitions(), Of: q.GetTimerShare().GetOf()}
	setID(&g.Feed.ID, p.GetFeed())
	for _, r := range p.GetRuns() {
		g.Feed.Position = append(g.Feed.Position, feed.Run{Lo: r.GetKeyGroups().GetLo(), Hi: r.GetKeyGroups().GetHi(), Sequence: r.GetSequence()})
	}
	return g, nil
}

// checkGroupRead refuses a wait that cannot end by an answer, and the position of another cluster.
func (s *Server) checkGroupRead(r *keelstatepb.ReadRequest) error {
	for _, q := range r.GetQueries() {
		if len(q.GetFeedPosition().GetRuns()) == 0 {
			continue
		}
		switch own := string(s.backend.ClusterID()); {
		case own == "": // it may be about to replace a node of the reader's cluster
			return &base.Error{Cause: base.ErrNotFounded, Ordinal: -1, Hint: "ask another node"}
		case own != q.GetFeedPosition().GetClusterId():
			return feed.OtherCluster()
		}
	}
	if r.GetWaitMs() != 0 && !canWait(r) {
		return base.Invalid("wait_ms", "only a read of one query, of due timers or of changes, can wait")
	}
	return nil
}

func canWait(r *keelstatepb.ReadRequest) bool {
	q := r.GetQueries()
	return len(q) == 1 && (q[0].GetKind() == keelstatepb.QueryKind_QUERY_KIND_DUE_TIMERS || q[0].GetKind() == keelstatepb.QueryKind_QUERY_KIND_CHANGES)
}

// readWaiting is read that may wait for an answer with something in it. It holds no memory for
// answers and no view meanwhile, so any number of readers may wait. The returned bytes are of c.feeds.
func (s *Server) readWaiting(ctx context.Context, c *connection, r *keelstatepb.ReadRequest) (*keelstatepb.ReadResult, int, error) {
	if r.GetWaitMs() == 0 {
		out, bytes, _, err := s.readReply(ctx, &c.feeds, r)
		return out, bytes, err
	}
	waiting, cancel := context.WithTimeout(ctx, min(time.Duration(r.GetWaitMs())*time.Millisecond, maxWait))
	defer cancel()
	waiting, stop := s.drainContext(waiting)
	defer stop()
	for {
		out, bytes, await, err := s.readReply(ctx, &c.feeds, r)
		if err != nil || await == nil {
			return out, bytes, err
		}
		c.feeds.add(-bytes)
		if await(waiting); waiting.Err() != nil {
			c.feeds.add(bytes)
			return out, bytes, nil
		}
		// What this replica has applied is committed, so changes need no second check by a quorum.
		r.Replica = &keelstatepb.ReplicaRead{Bound: &keelstatepb.ReplicaRead_AtLeast{AtLeast: out.GetToken()}}
	}
}

// fitPage returns the size of a page of changes, timers or a state's scan, and takes the room for a
// large one. The pages of frozen readers stay in memory, and one write wakes all readers of a feed.
// So large pages get only an eighth of the budget.
func (r *readRoom) fitPage(asked int) int {
	if asked > smallPageBytes && r.of.takeSpare(asked) {
		r.held = asked
		return asked
	}
	return min(asked, smallPageBytes)
}

func awaitOf(answers []state.Answer) func(context.Context) {
	if len(answers) != 1 || answers[0].Groups == nil {
		return nil
	}
	return answers[0].Groups.Await
}

// completePositions adds to the answers of changes what the shard does not know or repeat.
func (s *Server) completePositions(req *cluster.ReadRequest, out *keelstatepb.ReadResult) {
	for i, a := range out.Answers {
		if p := a.FeedPosition; p != nil {
			p.ClusterId, p.Incarnation, p.Feed = string(s.backend.ClusterID()), out.GetToken().GetIncarnation(), uint32(req.Queries[i].Groups.Feed.ID)
		}
	}
}

// fillGroupAnswer returns how many bytes it has added, roughly and not less.
func fillGroupAnswer(out *keelstatepb.Answer, a *state.GroupAnswer) (size int) {
	out.KeyGroups, out.More = wireRange(a.Groups), a.More
	for i := range a.Owners {
		o := &a.Owners[i]
		out.Owners = append(out.Owners, &keelstatepb.GroupOwner{KeyGroup: uint32(o.Group), Worker: o.Worker, Token: o.Token, Step: o.Step,
			Position: o.Position, Label: o.Label, AcquiredMs: o.AcquiredMs, CommittedMs: o.CommittedMs})
		size += 80 + len(o.Position) + len(o.Label)
	}
	for i := range a.Timers {
		t := &a.Timers[i]
		out.Timers = append(out.Timers, &keelstatepb.Timer{KeyGroup: uint32(t.Group), Key: t.Key,
			Namespace: t.Namespace.Bytes, TimeMs: t.TimeMs, Version: t.Version, Partition: t.Partition})
		size += 56 + len(t.Key) + len(t.Namespace.Bytes)
	}
	if a.Position != nil {
		out.FeedPosition = &keelstatepb.FeedPosition{}
		for _, r := range a.Position {
			out.FeedPosition.Runs = append(out.FeedPosition.Runs, &keelstatepb.FeedRun{KeyGroups: &keelstatepb.Range{Lo: r.Lo, Hi: r.Hi}, Sequence: r.Sequence})
		}
		size += 128 + 28*len(a.Position)
	}
	changes := make([]keelstatepb.Change, len(a.Changes))
	out.Changes = make([]*keelstatepb.Change, len(changes))
	for i := range changes {
		c, w := &a.Changes[i], &changes[i]
		w.Op, w.KeyGroup, w.Sequence, w.TimeMs, w.ExpiresMs = keelstatepb.ChangeOp(c.Op), uint32(c.Group), c.Sequence, c.ClockMs, wireExpiry(c.Expires)
		w.Key, w.Namespace, w.UserKey, w.Upper, w.Value, w.Null, w.Count = c.Key, c.Namespace, c.UserKey, c.Upper, c.Value, c.Null, c.Count
		out.Changes[i] = w
		size += feed.ChangeBytes + len(c.Key) + len(c.Namespace) + len(c.UserKey) + len(c.Upper) + len(c.Value)
	}
	return size + 32
}

func wireExpiry(expires uint64) *uint64 {
	if expires == 0 {
		return nil
	}
	return new(expires - 1)
}

// requestedFeed converts the feed of a declaration.
func requestedFeed(w *keelstatepb.Declaration) (feed.Settings, error) {
	switch f := w.GetFeed(); {
	case f == nil:
		return feed.Settings{Remove: w.GetRemoveFeed()}, nil
	case w.GetRemoveFeed():
		return feed.Settings{}, base.Invalid("declaration.remove_feed", "either set a feed or remove it")
	default:
		return feed.Requested(f.GetRetentionMs(), f.GetRetentionBytes())
	}
}

func wireFeed(s feed.Settings) *keelstatepb.Feed {
	if !s.On() {
		return nil
	}
	return &keelstatepb.Feed{Id: s.ID, RetentionMs: s.RetentionMs, RetentionBytes: s.RetentionBytes}
}
