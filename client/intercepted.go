package keel

import (
	"cmp"
	"context"
	"iter"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// Within the function of a consumer, the handles read and write through the function's context (docs/kafka.md).

func init() {
	intercept.Of = func(job any) (any, intercept.Store) { return job.(*Job).h.client, jobStore{job.(*Job)} }
}

// interceptor returns nil outside a function, and for a client of another cluster.
func (c *Client) interceptor(ctx context.Context) intercept.Call {
	call, _ := ctx.Value(intercept.Key{}).(intercept.Call)
	if t := c.topo.Load(); call == nil && t != nil && intercept.Strayed(t.raw.GetClusterId()) {
		intercept.Abort(invalid("context", "a consumer's function has used a handle with another context, which "+
			"would not be exactly once; pass on the context that the function is given, or one derived from it"))
	}
	if call == nil || c.topo.Load() == nil && c.Ready(ctx) != nil ||
		c.topo.Load().raw.GetClusterId() != call.Cluster() {
		return nil
	}
	return call
}

func (b *Batch) writeThrough(ctx context.Context, call intercept.Call) error {
	if b.takeEventTime(ctx); b.err != nil {
		return call.Fail(b.err)
	}
	if len(b.preconditions) > 0 || b.owned != nil {
		return call.Fail(invalid("batch", "a consumer's function writes without a condition or an Owner; "+
			"read the state and decide, because what it has read is checked when its writes are stored"))
	}
	for i := range b.mutations {
		if err := call.Write(copyMutation(b.mutations[i].pb, 0)); err != nil {
			return err
		}
	}
	return nil
}

func (c *Client) readThrough(call intercept.Call, cl *cell, q *keelstatepb.Query) (*keelstatepb.Answer, error) {
	g, err := cl.keyGroup(c.topo.Load().table.M())
	if err = cmp.Or(cl.err, err); err != nil {
		return nil, call.Fail(harmless(err))
	}
	return call.Read(g, q)
}

func (b *ReadBatch) readThrough(call intercept.Call) (first error) {
	for i := range b.queries {
		a, err := b.client.readThrough(call, &b.queries[i].cell, b.queries[i].q)
		b.queries[i].answer(a, Token{}, err)
		first = cmp.Or(first, err)
	}
	return first
}

// scanThrough answers the scan of one key.
func scanThrough(call intercept.Call, r *keelstatepb.ScanRequest,
	g keygroup.Group) iter.Seq2[*keelstatepb.ScanItem, error] {
	return func(yield func(*keelstatepb.ScanItem, error) bool) {
		q := &keelstatepb.Query{State: r.State, Kind: keelstatepb.QueryKind_QUERY_KIND_RANGE, Key: r.Key,
			Namespace: r.Namespace, KeysOnly: r.KeysOnly, KeyRange: r.KeyRange, Reverse: r.Reverse}
		var n uint64
		err := call.Pages(g, q, func(a *keelstatepb.Answer) bool {
			for _, e := range entriesOf(a) {
				if n++; !yield(&keelstatepb.ScanItem{Entry: e}, nil) || n == r.Limit {
					return false
				}
			}
			return true
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

type jobStore struct{ job *Job }

func (s jobStore) Shards() []keygroup.Range {
	c := s.job.h.client
	return c.byShard(keygroup.FullRange(c.topo.Load().table.M()))
}

func (s jobStore) Spans(ctx context.Context) (owner.Spans, error) { return s.job.spans(atLeader(ctx)) }

func (s jobStore) Read(ctx context.Context, reads []*intercept.Read) {
	b := &ReadBatch{client: s.job.h.client, queries: make([]readQuery, 0, len(reads))}
	for _, r := range reads {
		b.add(cell{group: &r.Group}, r.Query, func(a *keelstatepb.Answer, _ Token, err error) {
			r.Answer, r.Err = a, err
		})
	}
	_ = b.Do(atLeader(ctx)) // each read has its own error
}

func (s jobStore) Write(ctx context.Context, groups keygroup.Range,
	content *keelstatepb.WriteRequest) func(context.Context) error {
	c := s.job.h.client
	content.Atomic = true
	p := &part{lo: groups.Lo, hi: groups.Hi, content: content, era: c.era.Load()}
	pending := &Pending{client: c, era: p.era, parts: []*part{p}, begun: c.metrics.Now()}
	if c.budget.called(); p.size() > maxRequestBytes {
		pending.err = tooLarge("batch", "the writes to one shard exceed 8 MiB")
	} else if e := c.reserve(ctx, p); e != nil {
		pending.err = e
	} else {
		c.dispatch(ctx, p)
	}
	return func(ctx context.Context) error {
		_, err := pending.Wait(ctx)
		return err
	}
}
