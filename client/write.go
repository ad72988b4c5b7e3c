package keel

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Token names a position in the history of one shard. Every write returns one.
type Token struct {
	Incarnation uint64 `json:"incarnation"`
	Shard       uint64 `json:"shard"`
	Birth       uint64 `json:"birth"`
	Sequence    uint64 `json:"sequence"`
	Barrier     uint64 `json:"barrier"`
}

func tokenOf(t *keelstatepb.Token) Token {
	return Token{Incarnation: t.GetIncarnation(), Shard: t.GetShard(), Birth: t.GetBirth(), Sequence: t.GetSequence(), Barrier: t.GetBarrier()}
}

// String is the token in one word, incarnation.shard.birth.sequence.barrier.
func (t Token) String() string {
	return fmt.Sprintf("%d.%d.%x.%d.%d", t.Incarnation, t.Shard, t.Birth, t.Sequence, t.Barrier)
}

// part is what a call writes to one shard.
type part struct {
	shard   uint64
	lo, hi  keygroup.Group // of its keys, hi exclusive
	content *keelstatepb.WriteRequest
	source  []Mutation // the batch's, by ordinal
	bytes   int
	encoded int // see size
	era     *era
	write   *write
	lane    *lane
	sending context.Context // bounds the attempts of a write without a session
}

// size is that of the encoded content, which must be complete.
func (p *part) size() int {
	if p.encoded == 0 {
		p.encoded = proto.Size(p.content)
	}
	return p.encoded
}

// begin routes a batch, numbers its parts and sends them; it waits only for
// room (KC5), for the first topology and for the first session.
func (c *Client) begin(ctx context.Context, b *Batch, during *era) ([]*part, error) {
	b.takeEventTime(ctx)
	if b.err != nil {
		return nil, b.err
	}
	if err := checkPrepared(b.mutations); err != nil {
		return nil, err
	}
	c.budget.called()
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	parts, err := c.cut(b)
	if err != nil {
		return nil, err
	}
	for _, p := range parts {
		p.era = during
		switch e := c.reserve(ctx, p); {
		case e != nil:
			p.write.err = e
			close(p.write.done)
		case b.sessionless:
			c.beginBare(ctx, p)
		default:
			c.dispatch(ctx, p)
		}
	}
	return parts, nil
}

// dispatch hands one part to its lane, under the current session.
func (c *Client) dispatch(ctx context.Context, p *part) {
	for {
		s, err := c.sessionFor(ctx, p.era)
		if err != nil {
			c.finish(p.write, asError(err))
			return
		}
		l, e := s.lane(ctx, p.lo)
		if e == nil {
			if p.hi > l.rng.Hi {
				c.redirect(ctx, p, c.dispatch)
				return
			}
			p.lane, p.shard = l, l.shard
			e = l.add(ctx, p.write)
		}
		switch {
		case e == nil:
			return
		case e == errRemapped, e.Code == codeSessionEnded && c.ctx.Err() == nil: // the next lane or session takes it
			continue
		}
		e2 := *e
		e2.Outcome = OutcomeNotApplied
		c.finish(p.write, &e2)
		return
	}
}

// finish ends a write that is in no lane and frees its bytes.
func (c *Client) finish(w *write, e *Error) {
	w.err, w.ended = e, c.metrics.Now()
	c.bytes.Release(int64(w.reserved))
	close(w.done)
}

// reserve waits until there is room for the bytes of a write.
func (c *Client) reserve(ctx context.Context, p *part) *Error {
	size := p.size() + 128
	p.write = &write{part: p, content: p.content, size: size, reserved: size, done: make(chan struct{})}
	if err := c.bytes.Acquire(ctx, int64(size)); err != nil {
		return deadlineError(err, OutcomeNotApplied)
	}
	return nil
}

// cut parts a batch by shard. Ordinals are kept.
func (c *Client) cut(b *Batch) ([]*part, error) {
	t := c.topo.Load()
	var parts []*part
	byShard := make(map[base.GroupID]*part)
	place := func(cell *cell) (*part, error) {
		g, err := cell.keyGroup(t.table.M())
		if err != nil {
			return nil, invalid("key", err.Error())
		}
		e, _ := t.table.Find(g)
		p := byShard[e.Shard]
		if p == nil {
			p = &part{shard: uint64(e.Shard), lo: g, hi: g + 1, source: b.mutations,
				content: &keelstatepb.WriteRequest{Atomic: b.atomic, Ownership: b.claim}}
			byShard[e.Shard] = p
			parts = append(parts, p)
		}
		p.lo, p.hi = min(p.lo, g), max(p.hi, g+1)
		return p, nil
	}
	for i := range b.preconditions {
		pre := &b.preconditions[i]
		p, err := place(&pre.cell)
		if err != nil {
			return nil, err
		}
		p.bytes += len(pre.pb.Key) + len(pre.pb.UserKey) + len(pre.pb.Value) + len(pre.pb.GetNamespace().GetValue())
		p.content.Preconditions = append(p.content.Preconditions, pre.pb)
	}
	var copies []keelstatepb.Mutation // by ordinal, in one allocation
	for i := range b.mutations {
		m := &b.mutations[i]
		if m.pb == nil && b.claim != nil {
			continue
		}
		p, err := place(&m.cell)
		if err != nil {
			return nil, err
		}
		p.bytes += m.bytes
		placed := m.pb
		if placed.Ordinal != uint32(i) { // a mutation may be used twice, so it is not changed
			if copies == nil {
				copies = make([]keelstatepb.Mutation, len(b.mutations))
			}
			placed = copyMutationTo(&copies[i], m.pb, uint32(i))
		}
		p.content.Mutations = append(p.content.Mutations, placed)
	}
	if len(parts) > 1 && (b.atomic || len(b.preconditions) > 0) {
		return nil, invalid("batch", fmt.Sprintf("it is atomic but its keys belong to %d shards; keys of one key group always share a shard", len(parts)))
	}
	for _, p := range parts {
		if p.bytes > maxRequestBytes {
			return nil, tooLarge("batch", fmt.Sprintf("%d bytes of keys and values for one shard, at most %d", p.bytes, maxRequestBytes))
		}
		if size, most := p.size(), maxMessageBytes-maxBatchBytes; size > most {
			return nil, tooLarge("batch", fmt.Sprintf("the encoded request for one shard has %d bytes, at most %d; use fewer mutations", size, most))
		}
	}
	return parts, nil
}

func copyMutation(m *keelstatepb.Mutation, i uint32) *keelstatepb.Mutation {
	return copyMutationTo(new(keelstatepb.Mutation), m, i)
}

func copyMutationTo(to, m *keelstatepb.Mutation, i uint32) *keelstatepb.Mutation {
	*to = keelstatepb.Mutation{Ordinal: i, State: m.State, Op: m.Op, Key: m.Key, Namespace: m.Namespace,
		Value: m.Value, Elements: m.Elements, Entries: m.Entries, Sources: m.Sources, NullElements: m.NullElements,
		EventTimeMs: m.EventTimeMs, Records: m.Records, Branch: m.Branch, Follows: m.Follows, Position: m.Position,
		KeyGroup: m.KeyGroup, KeyRange: m.KeyRange, Count: m.Count, TimeMs: m.TimeMs, Version: m.Version,
		Partition: m.Partition}
	return to
}

// beginBare sends a write without a session: again only while no attempt can
// have been applied (KC1).
func (c *Client) beginBare(ctx context.Context, p *part) {
	w := p.write
	p.sending = ctx
	if !c.start() {
		c.finish(w, newError(ErrClosed, OutcomeNotApplied, ""))
		return
	}
	go func() {
		defer c.wg.Done()
		res, err := c.bare(ctx, p)
		if err == errRemapped {
			c.redirect(ctx, p, c.beginBare)
			return
		}
		w.token = res.GetToken()
		c.finish(w, err)
	}()
}

func (c *Client) bare(ctx context.Context, p *part) (*keelstatepb.WriteResult, *Error) {
	var others foreign
	var why *Error
	pace := pacer{op: observe.Write, since: time.Now()}
	for n := 0; ; n++ {
		res, node, e := c.bareOnce(ctx, p)
		if e == nil {
			c.answered(p.shard, node)
			return res, nil
		}
		if e == errRemapped {
			return nil, e
		}
		e.Shard = p.shard
		if e.Code == codeDeadline {
			e = e.because(why)
		}
		why = rootCause(why, e)
		if turnedAway(e) && !others.everywhere(c, p.shard, node, e) {
			e.Retryable = true
		}
		if _, known := p.era.incarnation(); !known && e.Code == codeIncarnation {
			e.Retryable = true // only the client's topology was old
		}
		if e.Outcome != OutcomeNotApplied || !e.Retryable {
			c.noteIncarnation(e)
			return nil, e
		}
		wait := pace.next(c, n, p.shard, node, e)
		if !pause(ctx, wait) {
			return nil, why
		}
	}
}

func (c *Client) bareOnce(ctx context.Context, p *part) (*keelstatepb.WriteResult, string, *Error) {
	r, err := c.routeTo(p.groups())
	if r.shard != p.shard || !r.rng.ContainsRange(p.groups()) {
		return nil, "", errRemapped
	}
	if err != nil {
		return nil, "", asError(err)
	}
	n, err := c.node(r.address)
	if err != nil {
		return nil, r.node, asError(err)
	}
	incarnation, known := p.era.incarnation()
	if !known {
		incarnation = r.topo.incarnation
	}
	req := &keelstatepb.WriteRequest{
		Shard: p.shard, Epoch: r.epoch, Incarnation: incarnation, BarrierSeen: c.barrier.Load(),
		MetadataRevision: c.revision.Load(), Atomic: p.content.Atomic,
		Preconditions: p.content.Preconditions, Mutations: p.content.Mutations,
	}
	type outcome struct {
		res  *keelstatepb.WriteResult
		err  error
		sent bool
	}
	answer := make(chan outcome, 1)
	x := &writeX{req: req, size: p.write.size, done: func(res *keelstatepb.WriteResult, err error, sent bool) {
		answer <- outcome{res, err, sent}
	}}
	pipe := n.writes()
	if err := pipe.enqueue(x); err != nil {
		e := fromNode(r.address, err)
		e.Outcome = OutcomeNotApplied
		return nil, r.node, e
	}
	select {
	case <-ctx.Done():
		if unsent, _ := pipe.recall(x); unsent || pipe.drop(x) {
			return nil, r.node, deadlineError(ctx.Err(), OutcomeNotApplied).at(r.address)
		}
		return nil, r.node, deadlineError(ctx.Err(), OutcomeUnknown).at(r.address)
	case o := <-answer:
		c.sawBarrier(o.res.GetToken().GetBarrier())
		switch {
		case o.err != nil:
			e := streamError(r.address, o.err, o.sent)
			e.Retryable = e.Retryable || !o.sent
			return nil, r.node, e
		case o.res.GetError() != nil:
			return nil, r.node, fromDetail(o.res.GetError())
		}
		p.era.saw(incarnation)
		return o.res, r.node, nil
	}
}

// streamError reads the failure of a stream for one request on it. The status
// of a stream speaks of the stream: whatever it says, a request that may have
// left before it may have been applied.
func streamError(address string, err error, sent bool) *Error {
	e := fromNode(address, err)
	e.Outcome = OutcomeNotApplied
	if sent && !turnedAway(e) && !denied(e) { // such a node refuses the stream before it reads from it
		e.Outcome = OutcomeUnknown
	}
	return e
}

// reroute takes in a refusal of a read or a bare write. It says whether asking
// the node that the refusal names makes sense at once.
func (c *Client) reroute(shard uint64, node string, e *Error) bool {
	switch e.Code {
	case base.ErrOverloaded.Reason:
		return false
	case base.ErrNotLeader.Reason:
		return c.misrouted(shard, node, e)
	case base.ErrStaleEpoch.Reason, base.ErrWrongRange.Reason, base.ErrNoSuchShard.Reason, codeIncarnation:
		c.refresh()
	}
	c.misrouted(shard, node, e)
	return false
}

// wait waits for the result of one part. A call that ends first leaves its
// request open in the session (KC3).
func (c *Client) wait(ctx context.Context, p *part) *Error {
	select {
	case <-p.write.done:
		return p.write.err
	default:
	}
	select {
	case <-p.write.done:
		return p.write.err
	case <-ctx.Done():
		if p.lane != nil {
			return p.lane.withdraw(p.write, ctx.Err())
		}
		if p.sending != nil && p.sending.Err() != nil { // its sender stops too, and knows the outcome
			<-p.write.done
			return p.write.err
		}
		e := deadlineError(ctx.Err(), OutcomeUnknown)
		e.Shard = p.shard
		return e
	}
}
