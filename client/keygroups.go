package keel

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/keygroup"
)

// KeyGroups is the key groups from Lo up to, and not including, Hi. As an argument, the zero
// value means all of them.
type KeyGroups = keygroup.Range

// Share returns the key groups of one of so many workers, counted from 0. The shares are
// those that Flink gives its subtasks.
func (c *Client) Share(ctx context.Context, worker, workers int) (KeyGroups, error) {
	all, err := c.keyGroups(ctx, KeyGroups{})
	switch {
	case err != nil:
		return all, err
	case workers < 1 || workers > all.Len():
		return KeyGroups{}, invalid("workers", fmt.Sprintf("it is %d; use 1 to %d, the number of key groups", workers, all.Len()))
	case worker < 0 || worker >= workers:
		return KeyGroups{}, invalid("worker", fmt.Sprintf("it is %d; number the workers from 0 to %d", worker, workers-1))
	}
	return keygroup.RangeOf(worker, all.Len(), workers), nil
}

// keyGroups checks an argument, and fills in the zero value.
func (c *Client) keyGroups(ctx context.Context, groups KeyGroups) (KeyGroups, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	if err := c.Ready(ctx); err != nil {
		return KeyGroups{}, harmless(err)
	}
	switch all := keygroup.FullRange(c.topo.Load().table.M()); {
	case groups == KeyGroups{}:
		return all, nil
	case groups.Lo >= groups.Hi || groups.Hi > all.Hi:
		return KeyGroups{}, invalid("key_groups", fmt.Sprintf("they are [%d, %d); use a range with 0 <= lo < hi <= %d", groups.Lo, groups.Hi, all.Hi))
	}
	return groups, nil
}

// byShard divides key groups as the shard map does now.
func (c *Client) byShard(groups KeyGroups) (parts []KeyGroups) {
	for _, e := range c.topo.Load().table.Overlapping(groups) {
		parts = append(parts, KeyGroups{Lo: max(e.Range.Lo, groups.Lo), Hi: min(e.Range.Hi, groups.Hi)})
	}
	return parts
}

// groupAnswer is the answer to a query of key groups, which covers the first ones of them.
type groupAnswer struct {
	*keelstatepb.Answer
	covered KeyGroups
	token   Token
}

// pollWait is how long a read waits at a shard for timers or changes.
func (c *Client) pollWait() time.Duration {
	return max(min(time.Second, c.opts.attemptTimeout/2), time.Millisecond)
}

// askGroups sends a new query to the shard of the first key group.
func (c *Client) askGroups(ctx context.Context, q *keelstatepb.Query, groups KeyGroups, wait time.Duration) (groupAnswer, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	q.KeyGroups = &keelstatepb.Range{Lo: uint32(groups.Lo), Hi: uint32(groups.Hi)}
	res, e := c.queryWaiting(ctx, KeyGroups{Lo: groups.Lo, Hi: groups.Lo + 1}, []*keelstatepb.Query{q}, wait)
	if e == nil && res.Answers[0].GetError() != nil {
		e = fromDetail(res.Answers[0].GetError())
		e.Shard, e.Outcome = c.shardOf(groups.Lo), OutcomeNotApplied
	}
	if e != nil {
		return groupAnswer{}, e
	}
	a := groupAnswer{res.Answers[0], KeyGroups{Lo: groups.Lo, Hi: keygroup.Group(res.Answers[0].GetKeyGroups().GetHi())}, tokenOf(res.GetToken())}
	if a.covered.Empty() && len(a.GetNext()) == 0 || a.covered.Hi > groups.Hi {
		return groupAnswer{}, newError(ErrInternal, OutcomeNotApplied, "the node answered for other key groups")
	}
	return a, nil
}

// askEach calls f with the answers that cover the key groups, in order.
func (c *Client) askEach(ctx context.Context, state uint32, kind keelstatepb.QueryKind, groups KeyGroups, f func(groupAnswer)) error {
	return c.askEachWith(ctx, &keelstatepb.Query{State: state, Kind: kind}, groups, f)
}

// askEachWith is askEach for any query. All shards together have the time of one call.
func (c *Client) askEachWith(ctx context.Context, q *keelstatepb.Query, groups KeyGroups, f func(groupAnswer)) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	rest, err := c.keyGroups(ctx, groups)
	for err == nil && !rest.Empty() {
		var a groupAnswer
		if a, err = c.askGroups(ctx, proto.CloneOf(q), rest, 0); err == nil {
			f(a)
			rest.Lo = a.covered.Hi
		}
	}
	return err
}

// settle waits until the writes to some key groups that were started before have a result.
func (c *Client) settle(ctx context.Context, groups KeyGroups) error {
	c.mu.Lock()
	s := c.mu.session
	c.mu.Unlock()
	if s == nil {
		return nil
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	for open := s.openWrites(groups); len(open) > 0; open = open[1:] {
		select {
		case <-open[0].done:
		case <-ctx.Done():
			e := deadlineError(ctx.Err(), OutcomeNotApplied)
			e.Hint = "an earlier write of this client has no result yet"
			return e
		}
		for _, p := range open[0].next {
			open = append(open, p.write)
		}
	}
	return nil
}

// openWrites holds s.mu, so that no write moves to another lane meanwhile.
func (s *session) openWrites(groups KeyGroups) (open []*write) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.mu.lanes {
		l.mu.Lock()
		open = append(open, l.window...)
		l.mu.Unlock()
	}
	return slices.DeleteFunc(open, func(w *write) bool { return !w.part.groups().Overlaps(groups) })
}

// readWaiting makes one attempt as a call of its own, which keeps no other read waiting.
func (c *Client) readWaiting(ctx context.Context, to *node, req *keelstatepb.ReadRequest, wait time.Duration) (*keelstatepb.ReadResult, *Error) {
	ctx, cancel := context.WithTimeout(ctx, wait+c.opts.attemptTimeout)
	defer cancel()
	req.WaitMs = uint32(wait.Milliseconds())
	res, err := keelstatepb.NewStateClient(to.conn).Read(ctx, req)
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, deadlineError(ctx.Err(), OutcomeNotApplied).at(to.address)
	case err != nil:
		return nil, fromNode(to.address, err)
	case len(res.GetAnswers()) != len(req.Queries):
		return nil, newError(ErrInternal, OutcomeNotApplied, "the node answered another number of queries")
	}
	c.sawBarrier(res.GetToken().GetBarrier())
	return res, nil
}
