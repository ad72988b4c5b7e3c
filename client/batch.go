package keel

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/keygroup"
)

// cell is one (state, key, namespace), with what routing needs.
type cell struct {
	state     uint32
	keyType   Type
	key       []byte
	namespace *keelstatepb.Namespace // nil is the void namespace
	group     *keygroup.Group        // in place of a key, for a watermark
	err       error
}

func (c *cell) keyGroup(m int) (keygroup.Group, error) {
	if c.group != nil {
		return *c.group, nil
	}
	return keygroup.GroupOfKey(c.keyType, c.key, m)
}

// Mutation is one change of one state, made by the handles' ...Op methods. It
// may be used in several batches.
type Mutation struct {
	cell
	pb    *keelstatepb.Mutation
	bytes int
	// absorbed marks an add that changes nothing when it is repeated.
	absorbed bool
	// prepared marks an accumulator that PrepareAdd has computed from the stored one.
	prepared bool
}

// Precondition must hold before the first mutation of its batch. The handles'
// If... methods make them.
type Precondition struct {
	cell
	pb *keelstatepb.Precondition
}

// Batch is mutations of several states and keys in one call. What belongs to
// one shard is one request, applied as a whole; parts for several shards are
// applied independently, unless the batch is atomic or has preconditions: then
// all its keys must share a shard. A Batch is used once.
type Batch struct {
	client        *Client
	mutations     []Mutation
	preconditions []Precondition
	atomic        bool
	sessionless   bool
	err           error // the first mutation or precondition that was no good
	owned         *ownedBatch
	// claim is set in what an Owner sends, where a mutation without pb is left out.
	claim *keelstatepb.Ownership
}

// Batch starts a batch.
func (c *Client) Batch() *Batch { return &Batch{client: c} }

// Add appends mutations; their order is kept.
func (b *Batch) Add(ms ...Mutation) *Batch {
	for _, m := range ms {
		b.check(m.err, len(b.mutations))
		b.mutations = append(b.mutations, m)
	}
	return b
}

// Require appends preconditions. With any, the batch is atomic.
func (b *Batch) Require(ps ...Precondition) *Batch {
	for _, p := range ps {
		b.check(p.err, len(b.preconditions))
		b.preconditions = append(b.preconditions, p)
	}
	return b
}

// Atomic makes the batch one request that is applied as a whole or refused.
func (b *Batch) Atomic() *Batch {
	b.atomic = true
	return b
}

// WithoutSession gives up exactly-once: the batch is sent again only while it
// cannot have been applied, and ends with an unknown outcome otherwise.
func (b *Batch) WithoutSession() *Batch {
	b.sessionless = true
	return b
}

// Len is the number of mutations.
func (b *Batch) Len() int { return len(b.mutations) }

func (b *Batch) check(err error, ordinal int) {
	if err != nil && b.err == nil {
		e := *asError(err)
		e.Ordinal = ordinal
		b.err = &e
	}
}

// Result is what became of a batch.
type Result struct {
	// Parts has one entry per shard, in the order of the shards' first keys. A
	// shard that was merged during the call may have several.
	Parts []PartResult
	// Skipped is how many records of an Owner's batch had mutations left out, because their key
	// groups have them already. That is normal after a restart. If it is every record, check
	// that the source has not begun again at lower offsets.
	Skipped int
}

// PartResult is what became of a batch at one shard.
type PartResult struct {
	Shard uint64
	// Ordinals are the positions in the batch of the mutations of this part.
	Ordinals []int
	// Token names the position of the write; zero if Err is not nil.
	Token Token
	// Replayed says that an earlier attempt had been applied.
	Replayed bool
	// Err is nil if the part was applied.
	Err *Error
}

// Token is the token of a batch with one part, and zero otherwise.
func (r Result) Token() Token {
	if len(r.Parts) != 1 {
		return Token{}
	}
	return r.Parts[0].Token
}

// Pending is a batch that is on its way.
type Pending struct {
	client *Client
	era    *era
	parts  []*part
	err    error // the batch was never started
	owned  *ownedWrite

	begun    time.Time // set if Wait is to record the call
	recorded atomic.Bool
	// release ends the call timeout of Start, under which a write without a session is sent. It may be nil.
	release context.CancelFunc
}

// Start sends the batch and returns at once; it waits only for room and for
// the first connection. Batches that are started one after the other by one
// goroutine take effect in that order at each shard. Call Wait.
func (b *Batch) Start(ctx context.Context) *Pending {
	ctx, cancel := b.client.bounded(ctx)
	begun := b.client.metrics.Now()
	p := b.start(ctx, b.client.era.Load())
	p.begun, p.release = begun, cancel
	return p
}

func (b *Batch) start(ctx context.Context, during *era) *Pending {
	if call := b.client.interceptor(ctx); call != nil {
		return &Pending{client: b.client, era: during, err: b.writeThrough(ctx, call)}
	}
	if b.owned != nil {
		return b.owned.owner.start(ctx, b, during)
	}
	parts, err := b.client.begin(ctx, b, during)
	return &Pending{client: b.client, era: during, parts: parts, err: err}
}

// Wait waits for the result. If parts failed the error is the first of them,
// or ErrIncarnation if one has that; Result tells them apart. When ctx ends first the outcome is unknown, and the
// client goes on to resolve the request in the background, unless no attempt can
// have applied it: then it is taken back and the outcome is not applied.
func (p *Pending) Wait(ctx context.Context) (_ Result, err error) {
	ctx, cancel := p.client.bounded(ctx)
	defer cancel()
	defer func() { p.ended(ctx, err) }()
	if p.err != nil {
		return Result{}, p.err
	}
	var r Result
	p.client.collect(ctx, p.parts, &r)
	if p.release != nil && ctx.Err() == nil {
		p.release()
	}
	var first error
	for i := range r.Parts {
		e := p.client.withContacts(explainOldOp(p.client.explain(ctx, p.era, r.Parts[i].Err)))
		r.Parts[i].Err = e
		if e != nil && (first == nil || e.Code == codeIncarnation && !errors.Is(first, ErrIncarnation)) {
			first = e
		}
	}
	p.client.report(p.era, first)
	if p.owned != nil {
		return p.owned.finish(r, first)
	}
	return r, first
}

// collect waits for parts, and for those that continue them, and adds them to r.
func (c *Client) collect(ctx context.Context, parts []*part, r *Result) {
	for _, part := range parts {
		e := c.wait(ctx, part)
		if e == nil && part.write.next != nil {
			c.collect(ctx, part.write.next, r)
			continue
		}
		pr := PartResult{Shard: part.shard, Err: e}
		for _, m := range part.content.Mutations {
			pr.Ordinals = append(pr.Ordinals, int(m.Ordinal))
		}
		if e == nil {
			pr.Token, pr.Replayed = tokenOf(part.write.token), part.write.replayed
		}
		r.Parts = append(r.Parts, pr)
	}
}

// Commit is Start and Wait.
func (b *Batch) Commit(ctx context.Context) (_ Result, err error) {
	if call := b.client.interceptor(ctx); call != nil {
		return Result{}, b.writeThrough(ctx, call)
	}
	defer b.client.ended(ctx, observe.Write, b.client.metrics.Now(), &err)
	ctx, cancel := b.client.bounded(ctx)
	defer cancel()
	p := b.start(ctx, b.client.era.Load())
	r, err := p.await(ctx)
	if !endedUnapplied(err) || len(r.Parts) != 1 {
		return r, err
	}
	// The session had run out before the call: nothing of it was applied, and
	// nobody waits behind it, so the next session may have it.
	b.client.metrics.Retry(observe.Write, codeSessionEnded)
	return b.start(ctx, p.era).await(ctx)
}

func endedUnapplied(err error) bool {
	e, ok := err.(*Error)
	return ok && e.Code == codeSessionEnded && e.Outcome == OutcomeNotApplied
}

// commit runs one mutation.
func (c *Client) commit(ctx context.Context, m Mutation, pre ...Precondition) (Token, error) {
	b := c.Batch().Add(m).Require(pre...)
	r, err := b.Commit(ctx)
	return r.Token(), err
}
