package keel

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

// Span is how far some key groups have come in a partition that one worker reads for all of them, as a Kafka
// consumer does. See docs/partition-ownership.md.
type Span struct {
	Partition
	// Source tells apart topics of the same name. If it is empty, the offset holds for any.
	Source string
	// Epoch is the leader epoch of the last record before the offset plus 1, or 0 if that is unknown.
	Epoch uint64
	// Label names the partition's worker, and is empty if it has none.
	Label     string
	Committed time.Time
}

// Spans lists the job's spans by partition and key group. Those of a partition cover each key group once.
func (j *Job) Spans(ctx context.Context) (out []Span, _ error) {
	stored, err := j.spans(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range stored.Tiles(j.h.client.topo.Load().table.M()) {
		groups := KeyGroups{Lo: keygroup.Group(t.Lo), Hi: keygroup.Group(t.Hi)}
		out = append(out, Span{Partition{t.Partition, groups, t.Next, watermarkTime(t.Watermark), t.Idle},
			t.Source, t.Epoch, t.Label, timeOf(t.CommittedMs)})
	}
	return out, nil
}

func (j *Job) spans(ctx context.Context) (owner.Spans, error) {
	c := j.h.client
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	rest, err := c.keyGroups(ctx, KeyGroups{})
	if err != nil {
		return nil, err
	}
	if t, err := c.Topology(ctx); err != nil || t.GetClusterVersion() < 5 { // some nodes may not know the query
		return nil, harmless(err)
	}
	spans, incarnation := owner.Spans{}, uint64(0)
	for cursor := []byte(nil); !rest.Empty(); {
		q := &keelstatepb.Query{State: j.h.decl.ID, Kind: keelstatepb.QueryKind_QUERY_KIND_SPANS, Cursor: cursor}
		a, err := c.askGroups(ctx, q, rest, 0)
		if err != nil {
			return nil, err
		}
		if len(spans) > 0 && a.token.Incarnation != incarnation { // a mixture could seem to have a gap
			return j.spans(ctx)
		}
		for _, b := range a.GetElements() {
			s, err := owner.ParseSpan(b)
			if err != nil {
				return nil, harmless(err)
			}
			spans.Add(s)
		}
		rest.Lo, cursor, incarnation = a.covered.Hi, a.GetNext(), a.token.Incarnation
	}
	return spans, nil
}

// spanPartitions is Partitions for a job with spans.
func (j *Job) spanPartitions(ctx context.Context, groups KeyGroups) (out []Partition, _ error) {
	groups, err := j.h.client.keyGroups(ctx, groups)
	if err != nil {
		return nil, err
	}
	stored, err := j.spans(ctx)
	m := j.h.client.topo.Load().table.M()
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		low := stored.Lowest(name, uint32(groups.Lo), uint32(groups.Hi), m)
		out = append(out, Partition{name, keygroup.FullRange(m), low.Next, watermarkTime(low.Watermark), low.Idle})
	}
	return out, err
}

// ReplaceSpans gives a partition the key groups, positions and sources of other spans, which must cover
// all key groups in order. Without any, it forgets the partition. It changes no state. Stop the job's workers
// first, and after an error repeat the call before they start.
func (j *Job) ReplaceSpans(ctx context.Context, partition string, spans ...Span) error {
	ctx, cancel := j.h.client.bounded(atLeader(ctx))
	defer cancel()
	stored, err := j.spans(ctx)
	if err != nil {
		return err
	}
	wanted, err := j.newSpans(ctx, partition, spans)
	if err != nil {
		return err
	}
	b, follows := j.h.client.Batch(), map[uint32]uint64{}
	for _, s := range stored[partition] {
		if follows[s.Lo], s.Stamp = s.Stamp, 0; wanted[s.Lo].Stamp == 0 {
			wanted[s.Lo] = s
		}
	}
	for lo, s := range wanted {
		b.Add(Mutation{cell: cell{group: new(keygroup.Group(lo))},
			pb: intercept.SpanMutation(j.h.decl.ID, follows[lo], &s)})
	}
	if _, err = b.Commit(ctx); errors.Is(err, ErrFenced) {
		return newError(ErrConflict, OutcomeUnknown, "a worker reads the partition; stop the job, and repeat this")
	}
	return err
}

// newSpans returns what to store, by the first key group.
func (j *Job) newSpans(ctx context.Context, partition string, spans []Span) (map[uint32]owner.Span, error) {
	out, m, end := map[uint32]owner.Span{}, j.h.client.topo.Load().table.M(), keygroup.Group(0)
	for i, s := range spans {
		groups, err := j.h.client.keyGroups(ctx, s.KeyGroups)
		if err != nil {
			return nil, err
		}
		if groups.Lo != end || i == len(spans)-1 && int(groups.Hi) != m {
			return nil, invalid("spans", "they must cover each key group once, in order")
		}
		to := owner.Span{Partition: partition, Lo: uint32(groups.Lo), Hi: uint32(groups.Hi), Stamp: rand.Uint64() | 1,
			Next: s.Offset, Epoch: s.Epoch, Watermark: uint64(max(s.Watermark.UnixMilli()+1, 0)), Source: s.Source}
		if err := to.Validate(m); err != nil {
			return nil, asError(err)
		}
		out[to.Lo], end = to, groups.Hi
	}
	return out, nil
}
