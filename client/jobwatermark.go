package keel

import (
	"context"
	"errors"
	"time"
	"unicode/utf8"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/owner"
)

// A partition's watermark is part of each key group's position. So it is fenced, moved and rolled
// back with the records that it follows.

// Watermark says that a partition has reached an event time after the batch's records. It is stored
// with the position and never goes back. A time before 1970, such as the zero time, counts as 1970.
// Only a batch of an Owner has watermarks. They need cluster version 5.
func (b *Batch) Watermark(partition string, t time.Time) *Batch {
	if t.Before(timeOf(0)) {
		t = timeOf(0)
	}
	b.check(checkTime("watermark", t), -1)
	return b.mark(partition, owner.Partition{Watermark: uint64(t.UnixMilli()) + 1})
}

// Idle says that a partition has no more records for now. It holds no watermark back until its next
// record or watermark.
func (b *Batch) Idle(partition string) *Batch { return b.mark(partition, owner.Partition{Idle: true}) }

func (b *Batch) mark(partition string, p owner.Partition) *Batch {
	switch o := b.owned; {
	case o == nil:
		b.check(invalid("batch", "only a batch from Owner.Batch has watermarks"), -1)
	case !utf8.ValidString(partition):
		b.check(invalid("partition", "name it in UTF-8"), -1)
	case o.marks == nil:
		o.marks = owner.Partitions{partition: p}
	default:
		p.Watermark = max(p.Watermark, o.marks[partition].Watermark)
		o.marks[partition] = p
	}
	return b
}

func watermarkTime(stored uint64) time.Time {
	if stored == 0 {
		return time.Time{}
	}
	return timeOf(stored - 1)
}

// Watermark returns the lowest watermark of the owner's partitions that are not idle, after the
// batches that were started. It is zero until each has one. Pass it to EventTimers.Due. It uses no
// network. After a failed batch it returns the error that the next batch would get.
func (o *Owner) Watermark() (time.Time, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failed != nil {
		return time.Time{}, o.failed.clone()
	}
	s, err := o.survey(o.groups.Lo)
	return watermarkTime(s.Watermark()), err
}

// Watermark is Owner.Watermark for what all key groups have stored. It is zero until every worker has one.
func (j *Job) Watermark(ctx context.Context) (time.Time, error) {
	t, _, err := j.watermark(ctx)
	return t, err
}

// watermark also says whether the job stores any.
func (j *Job) watermark(ctx context.Context) (_ time.Time, stores bool, _ error) {
	spans, err := j.spans(atLeader(ctx))
	if len(spans) > 0 {
		return watermarkTime(spans.Reached(j.h.client.topo.Load().table.M())), true, nil
	}
	var stored *progress
	if err == nil {
		stored, err = j.stored(atLeader(ctx), KeyGroups{})
	}
	if err != nil {
		return time.Time{}, false, err
	}
	s, err := stored.survey(0)
	return watermarkTime(s.Watermark()), s.HasWatermarks(), err
}

// AdvanceWatermark lets the keyspace's states expire as far as is safe: up to the Watermark of this
// job and of the others that have any, and to just before the first event timer that is still set.
// It returns that time, or zero if there is none yet. Any worker may call it at any moment.
func (j *Job) AdvanceWatermark(ctx context.Context) (time.Time, error) {
	c := j.h.client
	ctx, cancel := c.bounded(atLeader(ctx))
	defer cancel()
	k, during := c.Keyspace(j.h.decl.Keyspace, j.h.decl.KeyType), c.era.Load()
	newest, states, err := k.newestInEventTime(ctx)
	if err != nil {
		return time.Time{}, err
	}
	_, t, err := c.slowestJob(ctx, states, j.h.decl.ID)
	// Timers are read second, so they include those of all records before the watermark.
	for _, d := range states {
		if err == nil && d.Kind == KindEventTimers && !t.IsZero() {
			t, err = c.beforeTimers(ctx, d.ID, t)
		}
	}
	if err == nil && !t.IsZero() {
		err = k.sendWatermark(ctx, newest, t, during)
	}
	if err != nil {
		return time.Time{}, err
	}
	return t, nil
}

// slowestJob returns the name and watermark of the job that is furthest behind, of the one with the
// id own and those that store watermarks. The name is empty if there is none.
func (c *Client) slowestJob(ctx context.Context, states []Declaration, own uint32) (name string, t time.Time, _ error) {
	for _, d := range states {
		if d.Kind != KindJob {
			continue
		}
		reached, stores, err := (&Job{handle{client: c, decl: d}}).watermark(ctx)
		if d.ID != own && (errors.Is(err, ErrInvalid) || err == nil && !stores) {
			continue // it has positions of its own, or only offsets
		}
		if err != nil {
			return "", time.Time{}, err
		}
		if name == "" || reached.Before(t) {
			name, t = d.Name, reached
		}
	}
	return name, t, nil
}

// beforeTimers returns the latest time up to t at which no timer of a set is due, or zero.
func (c *Client) beforeTimers(ctx context.Context, timers uint32, t time.Time) (time.Time, error) {
	ms := uint64(t.UnixMilli())
	q := &keelstatepb.Query{State: timers, Kind: keelstatepb.QueryKind_QUERY_KIND_DUE_TIMERS, WatermarkMs: &ms, Limit: 1}
	first := ms + 1
	err := c.askEachWith(ctx, q, KeyGroups{}, func(a groupAnswer) {
		for _, timer := range a.GetTimers() {
			first = min(first, timer.GetTimeMs())
		}
	})
	return watermarkTime(first), err
}
