package keel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// groupOf returns the range that holds just the key group of a key.
func (c *Client) groupOf(ctx context.Context, cl *cell) (keygroup.Range, error) {
	if cl.err != nil {
		return keygroup.Range{}, cl.err
	}
	if err := c.Ready(ctx); err != nil {
		return keygroup.Range{}, err
	}
	g, err := cl.keyGroup(c.topo.Load().table.M())
	if err != nil {
		return keygroup.Range{}, invalid("key", err.Error())
	}
	return keygroup.Range{Lo: g, Hi: g + 1}, nil
}

// shardOf returns the shard that has a key group now.
func (c *Client) shardOf(g keygroup.Group) uint64 {
	e, _ := c.topo.Load().table.Find(g)
	return uint64(e.Shard)
}

// query asks the shard of some key groups as often as it takes. The
// error is errRemapped if they no longer share a shard.
func (c *Client) query(ctx context.Context, groups keygroup.Range, queries []*keelstatepb.Query) (*keelstatepb.ReadResult, *Error) {
	return c.queryShard(ctx, groups, queries, 0)
}

// queryWaiting is query that may wait at the shard for timers or changes.
func (c *Client) queryWaiting(ctx context.Context, groups keygroup.Range, queries []*keelstatepb.Query, wait time.Duration) (*keelstatepb.ReadResult, *Error) {
	begun := c.metrics.Now()
	res, e := c.queryShard(ctx, groups, queries, wait)
	switch {
	case e == nil:
		c.metrics.Count(ctx, observe.Read, "")
	case !errors.Is(ctx.Err(), context.Canceled): // a reader cancels the polls that it no longer needs
		c.metrics.Count(ctx, observe.Read, e.Code)
	}
	if wait == 0 { // the time of a poll says nothing about the cluster
		c.metrics.Time(ctx, observe.Read, c.metrics.Now().Sub(begun))
	}
	return res, e
}

func (c *Client) queryShard(ctx context.Context, groups keygroup.Range, queries []*keelstatepb.Query,
	wait time.Duration) (*keelstatepb.ReadResult, *Error) {
	c.budget.called()
	size := 64
	for i, q := range queries {
		if e := checkQuery(q); e != nil {
			e.Shard, e.Ordinal = c.shardOf(groups.Lo), i
			return nil, e
		}
		size += querySize(q)
	}
	if size > maxReadBytes {
		e := tooLarge("queries", fmt.Sprintf("%d bytes of queries for one shard, at most %d", size, maxReadBytes))
		e.Shard = c.shardOf(groups.Lo)
		return nil, e
	}
	var others foreign
	var why *Error
	pace := pacer{op: observe.Read, since: time.Now().Add(wait)}
	during := c.era.Load()
	for n := 0; ; n++ {
		res, r, e := c.queryOnce(ctx, groups, queries, size, n, wait)
		if e == errRemapped {
			return nil, e
		}
		shard, node := r.shard, r.node
		c.noteRead(ctx, shard, node, e)
		if e == nil {
			during.saw(r.topo.incarnation)
			return res, nil
		}
		e.Shard, e.Outcome = shard, OutcomeNotApplied
		// A stream ends for all its reads, whoever's request it was that broke it:
		// try again before this one is held to be the one.
		again := readAgain(e) || e.Code == codeIncarnation || e.stream && n < maxBroken || c.astray(node, e)
		if turnedAway(e) {
			again = !others.everywhere(c, shard, node, e)
		}
		if why = rootCause(why, e); ctx.Err() != nil && again {
			e = expired(ctx.Err(), why)
		}
		if ctx.Err() != nil || !again {
			c.noteIncarnation(e)
			return nil, c.withContacts(explainOldOp(e))
		}
		noteRetry(ctx, why)
		if !pause(ctx, pace.next(c, n, shard, node, e)) {
			return nil, c.withContacts(expired(ctx.Err(), why))
		}
	}
}

// maxBroken is how often a read may meet a stream that ended for a reason that
// does not call for another attempt.
const maxBroken = 3

func querySize(q *keelstatepb.Query) int {
	size := 64 + len(q.Key) + len(q.UserKey) + len(q.Cursor) + len(q.GetNamespace().GetValue())
	if q.Branch != nil {
		size += proto.Size(q.Branch)
	}
	if q.Tentative != nil {
		size += proto.Size(q.Tentative)
	}
	if q.KeyRange != nil || q.FeedPosition != nil {
		size += proto.Size(q.KeyRange) + proto.Size(q.FeedPosition)
	}
	return size
}

// checkQuery refuses what no shard can hold, before it reaches a stream that
// others share.
func checkQuery(q *keelstatepb.Query) *Error {
	for _, f := range []struct {
		name  string
		bytes []byte
	}{{"key", q.Key}, {"user_key", q.UserKey}, {"namespace", q.GetNamespace().GetValue()}} {
		if len(f.bytes) > maxNameBytes {
			return tooLarge(f.name, fmt.Sprintf("%d bytes, at most %d", len(f.bytes), maxNameBytes))
		}
	}
	return nil
}

// readAgain says that another attempt may succeed. A read has no effect, so an
// unknown outcome is no obstacle.
func readAgain(e *Error) bool {
	switch e.Code {
	case codeUnavailable, codeOutcomeUnknown, codeDeadline:
		return true
	}
	return e.Retryable
}

func (c *Client) queryOnce(ctx context.Context, groups keygroup.Range, queries []*keelstatepb.Query, size, n int, wait time.Duration) (*keelstatepb.ReadResult, route, *Error) {
	r, err := c.routeRead(ctx, groups, n)
	if !r.rng.ContainsRange(groups) {
		return nil, r, errRemapped
	}
	if err != nil {
		return nil, r, asError(err)
	}
	to, err := c.node(r.address)
	if err != nil {
		return nil, r, asError(err)
	}
	type outcome struct {
		res *keelstatepb.ReadResult
		err error
	}
	answer := make(chan outcome, 1)
	x := &readX{
		req: &keelstatepb.ReadRequest{Shard: r.shard, Epoch: r.epoch, Incarnation: r.topo.incarnation,
			MetadataRevision: c.revision.Load(), Queries: queries, Replica: replicaRead(ctx)},
		size: size,
		done: func(res *keelstatepb.ReadResult, err error, _ bool) { answer <- outcome{res, err} },
	}
	if err := ctx.Err(); err != nil {
		return nil, r, deadlineError(err, OutcomeNotApplied).at(r.address)
	}
	if wait > 0 {
		res, e := c.readWaiting(ctx, to, x.req, wait)
		return res, r, e
	}
	pipe := to.reads()
	if err := pipe.enqueue(x); err != nil {
		return nil, r, fromNode(r.address, err)
	}
	attempt := time.NewTimer(c.opts.attemptTimeout) // cheaper than a context
	defer attempt.Stop()
	select {
	case <-attempt.C:
		pipe.drop(x)
		return nil, r, deadlineError(context.DeadlineExceeded, OutcomeNotApplied).at(r.address)
	case <-ctx.Done():
		pipe.drop(x)
		return nil, r, deadlineError(ctx.Err(), OutcomeNotApplied).at(r.address)
	case o := <-answer:
		switch {
		case o.err != nil:
			e := fromNode(r.address, o.err)
			e.stream = true
			return nil, r, e
		case o.res.GetError() != nil:
			return nil, r, fromDetail(o.res.GetError())
		case len(o.res.GetAnswers()) != len(queries):
			return nil, r, newError(ErrInternal, OutcomeNotApplied, "the node answered another number of queries")
		}
		c.sawBarrier(o.res.GetToken().GetBarrier())
		return o.res, r, nil
	}
}

// ask runs one query.
func (c *Client) ask(ctx context.Context, cl *cell, q *keelstatepb.Query) (_ *keelstatepb.Answer, _ Token, err error) {
	if call := c.interceptor(ctx); call != nil {
		a, err := c.readThrough(call, cl, q)
		return a, Token{}, err
	}
	defer c.ended(ctx, observe.Read, c.metrics.Now(), &err)
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	group, err := c.groupOf(ctx, cl)
	if err != nil {
		return nil, Token{}, harmless(err)
	}
	res, e := c.query(ctx, group, []*keelstatepb.Query{q})
	if e != nil {
		return nil, Token{}, e
	}
	a := res.Answers[0]
	if a.GetError() != nil {
		e := fromDetail(a.GetError())
		e.Shard, e.Outcome = c.shardOf(group.Lo), OutcomeNotApplied
		return nil, Token{}, e
	}
	return a, tokenOf(res.GetToken()), nil
}

// ReadBatch asks several states and keys at once. The queries of one shard are
// answered from one instant if they are at most 1000 and their answers fit in
// one message (16 MiB); more take several requests, each from an instant of its
// own, which the tokens tell. Different shards are asked apart. A ReadBatch is
// used once.
type ReadBatch struct {
	client  *Client
	queries []readQuery
	err     error
}

type readQuery struct {
	cell   cell
	group  keygroup.Group
	q      *keelstatepb.Query
	answer func(*keelstatepb.Answer, Token, error)
}

// ReadBatch starts a batch of reads; the handles' Queue methods add to it.
func (c *Client) ReadBatch() *ReadBatch { return &ReadBatch{client: c} }

func (b *ReadBatch) add(cl cell, q *keelstatepb.Query, answer func(*keelstatepb.Answer, Token, error)) {
	if cl.err != nil && b.err == nil {
		e := *asError(cl.err)
		e.Ordinal = len(b.queries)
		b.err = &e
	}
	if e := checkQuery(q); e != nil && b.err == nil {
		e.Ordinal = len(b.queries)
		b.err = e
	}
	b.queries = append(b.queries, readQuery{cell: cl, q: q, answer: answer})
}

// Do asks. Errors of single queries are in their futures; the error returned is
// the first of all.
func (b *ReadBatch) Do(ctx context.Context) (err error) {
	if call := b.client.interceptor(ctx); call != nil {
		return b.readThrough(call)
	}
	defer b.client.ended(ctx, observe.Read, b.client.metrics.Now(), &err)
	if b.err != nil {
		return b.fail(harmless(b.err))
	}
	ctx, cancel := b.client.bounded(ctx)
	defer cancel()
	all := make([]int, len(b.queries))
	for i := range b.queries {
		g, err := b.client.groupOf(ctx, &b.queries[i].cell)
		if err != nil {
			return b.fail(harmless(err))
		}
		all[i], b.queries[i].group = i, g.Lo
	}
	return b.askShards(ctx, all)
}

// askShards runs the queries at the given positions, all shards at once.
func (b *ReadBatch) askShards(ctx context.Context, at []int) error {
	var shards []uint64
	byShard := make(map[uint64][]int)
	t := b.client.topo.Load()
	for _, i := range at {
		e, _ := t.table.Find(b.queries[i].group)
		s := uint64(e.Shard)
		if byShard[s] == nil {
			shards = append(shards, s)
		}
		byShard[s] = append(byShard[s], i)
	}
	errs := make(chan error, len(shards))
	for _, s := range shards {
		go func() { errs <- b.ask(ctx, byShard[s]) }()
	}
	var first error
	for range shards {
		if err := <-errs; err != nil && first == nil {
			first = err
		}
	}
	return first
}

// fail gives every query an error, so that none looks as if nothing were there.
func (b *ReadBatch) fail(err error) error {
	for i := range b.queries {
		b.queries[i].answer(nil, Token{}, err)
	}
	return err
}

// ask runs the queries at the given positions, which belong to one shard, in as
// many requests as they take.
func (b *ReadBatch) ask(ctx context.Context, at []int) error {
	var first error
	for len(at) > 0 {
		n, bytes := 0, 0
		for n < len(at) && n < maxReadQueries && (n == 0 || bytes+querySize(b.queries[at[n]].q) <= chunkBytes) {
			bytes += querySize(b.queries[at[n]].q)
			n++
		}
		again, err := b.askChunk(ctx, at[:n])
		if err != nil && first == nil {
			first = err
		}
		at = append(again, at[n:]...)
	}
	return first
}

// askChunk runs one request. It returns the queries whose answers did not fit
// beside the others', which then get no answer here.
func (b *ReadBatch) askChunk(ctx context.Context, at []int) (again []int, first error) {
	queries := make([]*keelstatepb.Query, len(at))
	groups := keygroup.Range{Lo: b.queries[at[0]].group}
	for j, i := range at {
		queries[j] = b.queries[i].q
		groups.Lo, groups.Hi = min(groups.Lo, b.queries[i].group), max(groups.Hi, b.queries[i].group+1)
	}
	res, err := b.client.query(ctx, groups, queries)
	if err == errRemapped {
		return nil, b.askShards(ctx, at)
	}
	if err != nil {
		for _, i := range at {
			b.queries[i].answer(nil, Token{}, err)
		}
		return nil, err
	}
	large := func(a *keelstatepb.Answer) bool { return Code(a.GetError().GetReason()) == base.ErrTooLarge.Reason }
	// Asking again makes sense if something else took the room.
	crowded := slices.ContainsFunc(res.Answers, func(a *keelstatepb.Answer) bool { return !large(a) })
	for j, i := range at {
		a := res.Answers[j]
		switch {
		case a.GetError() == nil:
			b.queries[i].answer(a, tokenOf(res.GetToken()), nil)
		case large(a) && crowded:
			again = append(again, i)
		default:
			e := fromDetail(a.GetError())
			e.Shard, e.Ordinal, e.Outcome = b.client.shardOf(groups.Lo), i, OutcomeNotApplied
			b.queries[i].answer(nil, Token{}, e)
			if first == nil {
				first = e
			}
		}
	}
	return again, first
}

// Future is the answer to a query of a ReadBatch, valid after Do.
type Future[T any] struct {
	item Item[T]
	err  error
}

// Get returns the answer; before Do it is absent.
func (f *Future[T]) Get() (Item[T], error) { return f.item, f.err }
