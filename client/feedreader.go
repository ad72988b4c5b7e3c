package keel

import (
	"context"
	"fmt"
	"iter"
	"slices"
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
	// A longer gap delays every change, and speeds up only single writes, not batches.
	busyFeedGap = 4 * time.Millisecond
)

// wirePage is a page before it is decoded.
type wirePage struct {
	changes  []*keelstatepb.Change
	cursor   feed.Cursor
	caughtUp bool
	outages  []FeedOutage
}

// feedPart is a page of some key groups, with their place after it.
type feedPart struct {
	changes []*keelstatepb.Change
	runs    feed.Runs
	// ended counts the key groups that have just been read to their end, for the first time or after an outage.
	ended int
	err   error
}

// feedReader has a goroutine per shard. Each reads one page ahead and then waits for the
// consumer, so a reader that is not consumed costs the cluster nothing.
type feedReader struct {
	*Client
	decl    Declaration
	start   feed.Cursor
	parts   chan feedPart
	outages outages
	// scanning has one slot. Shards are scanned in turn, because each scan holds an instant open.
	scanning chan struct{}
	running  sync.WaitGroup
}

func (h *handle) readFeed(ctx context.Context, o WatchOptions) iter.Seq2[wirePage, error] {
	return func(yield func(wirePage, error) bool) {
		r := &feedReader{Client: h.client, decl: h.decl, parts: make(chan feedPart), scanning: make(chan struct{}, 1)}
		r.outages.news = make(chan struct{}, 1)
		err := r.open(ctx, o)
		if err == nil {
			err = r.fixOldest(ctx)
		}
		if err != nil {
			yield(wirePage{}, harmless(err))
			return
		}
		fromNow := o.Cursor == "" && o.Start == FromNow
		page := wirePage{cursor: r.start, caughtUp: fromNow}
		if fromNow && !yield(page, nil) {
			return
		}
		ctx, stop := context.WithCancel(ctx)
		defer r.running.Wait()
		defer stop()
		r.spread(ctx, r.start.Runs, fromNow)
		behind := 0
		if !fromNow {
			behind = groupsOf(r.start.Runs).Len()
		}
		for {
			part := r.receive(ctx)
			if part.err != nil {
				yield(wirePage{}, harmless(part.err))
				return
			}
			if page.changes = part.changes; len(part.runs) > 0 {
				page.cursor.Runs = page.cursor.Runs.With(part.runs)
			}
			behind -= part.ended
			outages, setBack := r.outages.list()
			page.outages, page.caughtUp = outages, behind+setBack == 0
			if !yield(page, nil) {
				return
			}
		}
	}
}

// receive returns an empty part when there is news of an outage.
func (r *feedReader) receive(ctx context.Context) (part feedPart) {
	select {
	case part = <-r.parts:
	case <-r.outages.news:
	case <-ctx.Done():
		part.err = deadlineError(ctx.Err(), OutcomeNotApplied)
		if outages, _ := r.outages.list(); len(outages) > 0 {
			part.err = expired(ctx.Err(), outages[0].Err)
		}
	}
	return part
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
		a, err := r.ask(atLeader(ctx), keelstatepb.FeedStart_FEED_START_NOW, feed.Runs{runOf(groups, 0, 0)}, 0, 1)
		if err != nil {
			return err
		}
		r.start.Runs, groups.Lo = r.start.Runs.Add(runOf(a.covered, feed.Following, a.token.Sequence)), a.covered.Hi
	}
	return nil
}

// fixOldest gives a sequence to the key groups that start at their oldest change. Without one, a
// cursor could not tell that the retention has removed changes since.
func (r *feedReader) fixOldest(ctx context.Context) error {
	for _, run := range slices.Clone(r.start.Runs) {
		for run.Phase == feed.Oldest && run.Lo < run.Hi {
			a, err := r.ask(ctx, keelstatepb.FeedStart_FEED_START_OLDEST, feed.Runs{run}, 0, 1)
			if err != nil {
				return err
			}
			runs, err := positionAfter(a)
			if err != nil {
				return err
			}
			// The changes that came along are read again.
			changes := a.GetChanges()
			for i, c := range changes {
				if g := c.GetKeyGroup(); i == 0 || g != changes[i-1].GetKeyGroup() {
					runs = runs.With(feed.Runs{{Lo: g, Hi: g + 1, Sequence: c.GetSequence() - 1}})
				}
			}
			r.start.Runs, run.Lo = r.start.Runs.With(runs), uint32(a.covered.Hi)
		}
	}
	return nil
}

func positionAfter(a groupAnswer) (runs feed.Runs, err error) {
	for _, w := range a.GetFeedPosition().GetRuns() {
		groups := w.GetKeyGroups()
		runs = append(runs, feed.Run{Lo: groups.GetLo(), Hi: groups.GetHi(), Sequence: w.GetSequence()})
	}
	if !runs.Cover(uint32(a.covered.Lo), uint32(a.covered.Hi)) {
		return nil, newError(ErrInternal, OutcomeNotApplied, "the node answered without a position in the feed")
	}
	return runs, nil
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

func (r *feedReader) ask(ctx context.Context, start keelstatepb.FeedStart, runs feed.Runs,
	wait time.Duration, limit uint32) (groupAnswer, error) {
	p := &keelstatepb.FeedPosition{ClusterId: r.start.Cluster, Incarnation: r.start.Incarnation, Feed: r.start.Feed}
	for _, run := range runs {
		p.Runs = append(p.Runs, &keelstatepb.FeedRun{KeyGroups: &keelstatepb.Range{Lo: run.Lo, Hi: run.Hi}, Sequence: run.Sequence})
	}
	a, err := r.askGroups(ctx, &keelstatepb.Query{State: r.decl.ID, Kind: keelstatepb.QueryKind_QUERY_KIND_CHANGES,
		FeedStart: start, FeedPosition: p, Limit: limit}, groupsOf(runs), wait)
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
	for {
		var a groupAnswer
		if a, ended, err = r.poll(ctx, keelstatepb.FeedStart_FEED_START_POSITION, runs, ended); err != nil {
			return err
		}
		if rest := runs.Within(uint32(a.covered.Hi), runs[len(runs)-1].Hi); len(rest) > 0 {
			r.spread(ctx, rest, ended)
		}
		if runs, err = positionAfter(a); err != nil {
			return err
		}
		part := feedPart{changes: a.GetChanges(), runs: runs}
		if !ended && !a.GetMore() {
			ended, part.ended = true, a.covered.Len()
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
