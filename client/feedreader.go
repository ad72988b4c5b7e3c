package keel

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	// changesPerPage is the most that a shard gives; its bytes usually end a page first.
	changesPerPage = 10_000
	// busyFeedGap lets changes gather while they come faster than pages. A page costs a shard more than a write.
	busyFeedGap = 4 * time.Millisecond
)

// wirePage is a page before it is decoded.
type wirePage struct {
	changes  []*keelstatepb.Change
	cursor   feed.Cursor
	caughtUp bool
}

// feedPart is a page of some key groups, with their place after it.
type feedPart struct {
	changes []*keelstatepb.Change
	runs    feed.Runs
	// ended counts the key groups that have just been read to their end for the first time.
	ended int
	err   error
}

// feedReader has a goroutine per shard. Each reads one page ahead and then waits for the
// consumer, so a reader that is not consumed costs the cluster nothing.
type feedReader struct {
	*Client
	decl  Declaration
	start feed.Cursor
	parts chan feedPart
	// scanning has one slot. Shards are scanned in turn, because each scan holds an instant open.
	scanning chan struct{}
	running  sync.WaitGroup
}

func (h *handle) readFeed(ctx context.Context, o WatchOptions) iter.Seq2[wirePage, error] {
	return func(yield func(wirePage, error) bool) {
		r := &feedReader{Client: h.client, decl: h.decl, parts: make(chan feedPart), scanning: make(chan struct{}, 1)}
		if err := r.open(ctx, o); err != nil {
			yield(wirePage{}, harmless(err))
			return
		}
		page := wirePage{cursor: r.start, caughtUp: o.Cursor == "" && o.Start == FromNow}
		if page.caughtUp && !yield(page, nil) {
			return
		}
		ctx, stop := context.WithCancel(ctx)
		defer r.running.Wait()
		defer stop()
		all := groupsOf(r.start.Runs)
		r.spread(ctx, r.start.Runs, false)
		for behind := all.Len(); ; {
			var part feedPart
			select {
			case part = <-r.parts:
			case <-ctx.Done():
				part.err = deadlineError(ctx.Err(), OutcomeNotApplied)
			}
			if part.err != nil {
				yield(wirePage{}, harmless(part.err))
				return
			}
			behind -= part.ended
			page.changes, page.cursor.Runs, page.caughtUp = part.changes, page.cursor.Runs.With(part.runs), page.caughtUp || behind == 0
			if !yield(page, nil) {
				return
			}
		}
	}
}

func groupsOf(runs feed.Runs) KeyGroups {
	return KeyGroups{Lo: keygroup.Group(runs[0].Lo), Hi: keygroup.Group(runs[len(runs)-1].Hi)}
}

func runOf(groups KeyGroups, phase feed.Phase, sequence uint64) feed.Run {
	return feed.Run{Lo: uint32(groups.Lo), Hi: uint32(groups.Hi), Phase: phase, Sequence: sequence}
}

// open finds the feed and the cursor to start from.
func (r *feedReader) open(ctx context.Context, o WatchOptions) (err error) {
	var given feed.Cursor
	if o.Cursor != "" {
		if given, err = feed.ParseCursor(o.Cursor); err != nil {
			return err
		}
	}
	groups, err := r.keyGroups(ctx, o.KeyGroups)
	if err != nil {
		return err
	}
	if r.start, err = r.currentFeed(ctx); err != nil {
		return err
	}
	switch {
	case o.Cursor != "":
		return r.resume(given, groups, o.KeyGroups == KeyGroups{})
	case r.start.Feed == 0:
		return NewError(ErrPrecondition, OutcomeNotApplied, "feed",
			"the state has no change feed; declare it again, with the same kind and types, and a feed (Keyspace.WithFeed, or keelctl state declare --feed)")
	case o.Start == FromOldest:
		r.start.Runs = feed.Runs{runOf(groups, feed.Oldest, 0)}
	case o.Start == FromContent:
		r.start.Runs = feed.Runs{runOf(groups, feed.Unread, 0)}
	case o.Start != FromNow:
		return invalid("start", "use FromNow, FromOldest or FromContent")
	}
	for o.Start == FromNow && !groups.Empty() {
		a, err := r.ask(atLeader(ctx), keelstatepb.FeedStart_FEED_START_NOW, feed.Runs{runOf(groups, 0, 0)}, 0)
		if err != nil {
			return err
		}
		r.start.Runs, groups.Lo = r.start.Runs.Add(runOf(a.covered, feed.Following, a.token.Sequence)), a.covered.Hi
	}
	return nil
}

// currentFeed returns a cursor without runs. The feed may be newer than the handle.
func (r *feedReader) currentFeed(ctx context.Context) (feed.Cursor, error) {
	d, err := r.FindState(ctx, r.decl.Keyspace, r.decl.Name)
	if err != nil {
		return feed.Cursor{}, err
	}
	if d.ID != r.decl.ID {
		return feed.Cursor{}, NewError(ErrUndeclared, OutcomeNotApplied, "state", "it was dropped and declared again; open it again")
	}
	c := feed.Cursor{Cluster: r.topo.Load().cluster}
	if d.Feed != nil {
		c.Feed = d.Feed.ID
	}
	c.Incarnation, err = r.incarnationAt(ctx, r.revision.Load())
	return c, err
}

func (r *feedReader) resume(given feed.Cursor, groups KeyGroups, all bool) error {
	has := groupsOf(given.Runs)
	switch {
	case given.Cluster != r.start.Cluster || all && has.Hi > groups.Hi:
		return feed.OtherCluster()
	case given.Feed != r.start.Feed || given.Feed == 0:
		return feed.Expired(feed.SwitchedOff)
	case given.Incarnation != r.start.Incarnation:
		return feed.Expired(feed.RolledBack)
	case all:
		groups = has
	case !has.ContainsRange(groups):
		return invalid("key_groups", fmt.Sprintf("the cursor is of %s; read the others with their own cursor", has))
	}
	r.start.Runs = given.Runs.Within(uint32(groups.Lo), uint32(groups.Hi))
	return nil
}

func (r *feedReader) ask(ctx context.Context, start keelstatepb.FeedStart, runs feed.Runs, wait time.Duration) (groupAnswer, error) {
	p := &keelstatepb.FeedPosition{ClusterId: r.start.Cluster, Incarnation: r.start.Incarnation, Feed: r.start.Feed}
	for _, run := range runs {
		p.Runs = append(p.Runs, &keelstatepb.FeedRun{KeyGroups: &keelstatepb.Range{Lo: run.Lo, Hi: run.Hi}, Sequence: run.Sequence})
	}
	a, err := r.askGroups(ctx, &keelstatepb.Query{State: r.decl.ID, Kind: keelstatepb.QueryKind_QUERY_KIND_CHANGES,
		FeedStart: start, FeedPosition: p, Limit: changesPerPage}, groupsOf(runs), wait)
	if err == nil && a.token.Incarnation != r.start.Incarnation {
		err = feed.Expired(feed.RolledBack)
	}
	return a, err
}

// spread starts a goroutine for each stretch of key groups that share a shard and a phase. ended
// says that they were read to their end before.
func (r *feedReader) spread(ctx context.Context, runs feed.Runs, ended bool) {
	phase := func(run feed.Run) feed.Phase {
		if run.Phase == feed.Partial {
			return feed.Unread
		}
		return run.Phase
	}
	for _, groups := range r.byShard(groupsOf(runs)) {
		for rest := runs.Within(uint32(groups.Lo), uint32(groups.Hi)); len(rest) > 0; {
			n := 1
			for n < len(rest) && phase(rest[n]) == phase(rest[0]) {
				n++
			}
			stretch := rest[:n:n]
			rest = rest[n:]
			r.running.Go(func() {
				if err := r.follow(ctx, stretch, ended); err != nil {
					r.send(ctx, feedPart{err: err})
				}
			})
		}
	}
}

func (r *feedReader) send(ctx context.Context, part feedPart) bool {
	select {
	case r.parts <- part:
		return true
	case <-ctx.Done():
		return false
	}
}

// follow reads key groups until the context ends. Those that leave the shard get a new goroutine.
func (r *feedReader) follow(ctx context.Context, runs feed.Runs, ended bool) (err error) {
	if p := runs[0].Phase; p == feed.Unread || p == feed.Partial {
		if runs, err = r.readContent(ctx, runs); err != nil {
			return err
		}
	}
	for wait := time.Duration(0); ; {
		start := keelstatepb.FeedStart_FEED_START_POSITION
		if runs[0].Phase == feed.Oldest {
			start = keelstatepb.FeedStart_FEED_START_OLDEST
		}
		a, err := r.ask(ctx, start, runs, wait)
		if err != nil {
			return err
		}
		if rest := runs.Within(uint32(a.covered.Hi), runs[len(runs)-1].Hi); len(rest) > 0 {
			r.spread(ctx, rest, ended)
		}
		part := feedPart{changes: a.GetChanges()}
		for _, w := range a.GetFeedPosition().GetRuns() {
			part.runs = append(part.runs, feed.Run{Lo: w.GetKeyGroups().GetLo(), Hi: w.GetKeyGroups().GetHi(), Sequence: w.GetSequence()})
		}
		if runs = part.runs; !runs.Cover(uint32(a.covered.Lo), uint32(a.covered.Hi)) {
			return newError(ErrInternal, OutcomeNotApplied, "the node answered without a position in the feed")
		}
		if !ended && !a.GetMore() {
			ended, part.ended = true, a.covered.Len()
		}
		if ended {
			wait = r.pollWait()
		}
		next := time.Now().Add(busyFeedGap)
		if !r.send(ctx, part) {
			return nil
		}
		if len(part.changes) > 1 && !a.GetMore() {
			time.Sleep(time.Until(next))
		}
	}
}
