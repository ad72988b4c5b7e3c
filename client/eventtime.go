package keel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
)

type eventTimeKey struct{}

// WithEventTime returns a context whose writes have the event time, except mutations
// that have their own. Only states with a TTL in event time use it.
func WithEventTime(ctx context.Context, t time.Time) context.Context {
	return context.WithValue(ctx, eventTimeKey{}, t)
}

// At returns the mutation with an event time, from 1970 to the year 9999. Without
// one, a write to a state with a TTL in event time takes the watermark.
func (m Mutation) At(t time.Time) Mutation {
	if m.err = cmp.Or(m.err, checkTime("event_time", t)); m.err == nil {
		ms := uint64(t.UnixMilli())
		m.pb = copyMutation(m.pb, 0)
		m.pb.EventTimeMs = &ms
	}
	return m
}

// takeEventTime gives the context's event time to the mutations that have none.
func (b *Batch) takeEventTime(ctx context.Context) {
	t, ok := ctx.Value(eventTimeKey{}).(time.Time)
	if !ok {
		return
	}
	for i, m := range b.mutations {
		if m.err == nil && m.pb != nil && m.pb.EventTimeMs == nil {
			b.mutations[i] = m.At(t)
			b.check(b.mutations[i].err, i)
		}
	}
}

// AdvanceWatermark tells every shard that event time in the keyspace has reached t.
// A watermark never goes back. It takes effect after the writes that this goroutine
// started before, and after the records that the client's Joiners have taken; their
// rows come with the next Flush. After an error some shards may have it; call it again.
//
// With several workers, use Batch.Watermark and Job.AdvanceWatermark. A time that a job of the
// keyspace with such watermarks has not reached is refused with ErrPrecondition.
func (k *Keyspace) AdvanceWatermark(ctx context.Context, t time.Time) error {
	ctx, cancel := k.client.bounded(ctx)
	defer cancel()
	during := k.client.era.Load()
	newest, states, err := k.newestInEventTime(ctx)
	if err != nil {
		return err
	}
	slowest, reached, err := k.client.slowestJob(ctx, states, 0)
	if err != nil {
		return err
	}
	if slowest != "" && t.Truncate(time.Millisecond).After(reached) {
		return NewError(ErrPrecondition, OutcomeNotApplied, "event_time", fmt.Sprintf("the job %q has not reached it, "+
			"and would lose state; use Job.AdvanceWatermark, or see what holds it back with: keelctl job partitions",
			slowest))
	}
	return k.sendWatermark(ctx, newest, t, during)
}

// sendWatermark belongs to the era in which t was worked out, so it does not outlive a rollback.
func (k *Keyspace) sendWatermark(ctx context.Context, newest uint32, t time.Time, during *era) error {
	if err := k.client.Ready(ctx); err != nil {
		return err
	}
	m := Mutation{pb: &keelstatepb.Mutation{State: newest, Op: keelstatepb.MutationOp_MUTATION_OP_WATERMARK}}.At(t)
	if err := k.sendWaitingRecords(ctx); err != nil {
		return err
	}
	// A watermark has no key to follow. It is idempotent, so it is sent again to all
	// shards until one version of the shard map has taken it.
	for {
		b, shards := k.client.Batch(), k.client.topo.Load().table.Entries()
		for _, shard := range shards {
			m.group = &shard.Range.Lo
			b.Add(m)
		}
		_, err := b.start(ctx, during).await(ctx)
		if endedUnapplied(err) { // the session had run out
			_, err = b.start(ctx, during).await(ctx)
		}
		changed := !slices.Equal(shards, k.client.topo.Load().table.Entries())
		if again := errors.Is(err, ErrWrongRange) || err == nil && changed; !again {
			return err
		}
	}
}

// newestInEventTime returns a state for the watermark. A shard that knows it knows the older ones too.
// It also returns all states of the keyspace.
func (k *Keyspace) newestInEventTime(ctx context.Context) (newest uint32, _ []Declaration, _ error) {
	if err := checkName("keyspace", k.name, maxStateNameBytes); err != nil {
		return 0, nil, err
	}
	states, err := k.client.States(ctx, k.name)
	if err != nil {
		return 0, nil, err
	}
	for _, d := range states {
		if d.TTL != nil && d.TTL.EventTime {
			newest = max(newest, d.ID)
		}
	}
	if newest == 0 {
		return 0, nil, NewError(ErrUndeclared, OutcomeNotApplied, k.name,
			"the keyspace has no state with a TTL in event time; declare one first")
	}
	return newest, states, nil
}

// Watermark returns the event time that every shard has reached, by which states with a TTL in
// event time expire. It is zero until all have one. It needs cluster version 4.
func (k *Keyspace) Watermark(ctx context.Context) (time.Time, error) {
	ctx, cancel := k.client.bounded(ctx)
	defer cancel()
	newest, _, err := k.newestInEventTime(ctx)
	if err != nil {
		return time.Time{}, err
	}
	return k.client.watermarkOf(ctx, newest)
}

// Watermark returns the event time by which this state's values expire, as far as every shard has
// reached it. It differs from the keyspace's if any of its states has an idle limit.
func (h *handle) Watermark(ctx context.Context) (time.Time, error) {
	return h.client.watermarkOf(ctx, h.decl.ID)
}

func (c *Client) watermarkOf(ctx context.Context, state uint32) (time.Time, error) {
	var times []time.Time
	err := c.askEach(ctx, state, keelstatepb.QueryKind_QUERY_KIND_WATERMARK, KeyGroups{}, func(a groupAnswer) {
		if times = append(times, time.Time{}); a.EventTimeMs != nil {
			times[len(times)-1] = timeOf(*a.EventTimeMs)
		}
	})
	if err != nil {
		return time.Time{}, err
	}
	return slices.MinFunc(times, time.Time.Compare), nil
}
