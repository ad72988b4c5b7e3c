package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

// timerQueue sets one timer for each millisecond.
type timerQueue struct {
	client     *keel.Client
	timers     *keel.EventTimers
	fired, set int64
}

func (q *timerQueue) push(ctx context.Context, n int64) error {
	for end := q.set + n; q.set < end; {
		b := q.client.Batch()
		for ; q.set < end && b.Len() < 5000; q.set++ {
			b.Add(q.timers.SetOp(strconv.FormatInt(q.set%100_000, 10), time.UnixMilli(q.set)))
		}
		if _, err := b.Commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// fire moves the watermark over n timers, a page at a time, and consumes them.
func (q *timerQueue) fire(ctx context.Context, n int64, page int) error {
	for end := q.fired + n; q.fired < end; {
		due, err := q.timers.Due(ctx, keel.KeyGroups{}, time.UnixMilli(min(q.fired+int64(page), end)-1), page)
		if err != nil || len(due) == 0 {
			return errors.Join(err, fmt.Errorf("%d timers were lost", end-q.fired))
		}
		q.fired += int64(len(due))
		b := q.client.Batch()
		for _, t := range due {
			b.Add(q.timers.ConsumeOp(t))
		}
		if _, err := b.Commit(ctx); err != nil {
			return err
		}
	}
	return nil
}

// timers compares the time to fire a timer in a small set, in a large one, and in one that was large.
func (o *jobsBench) timers(ctx context.Context) error {
	const few, many, measured, page = 10_000, 1_000_000, 10_000, 100
	var sides []side
	for i, c := range []struct {
		name           string
		pending, fired int64
	}{{"10,000 pending, us", few, 0}, {"a million pending", many, 0}, {"a million fired", few, many}} {
		timers, err := keel.DeclareEventTimers(ctx, o.space, "timers"+strconv.Itoa(i))
		if err != nil {
			return err
		}
		q := &timerQueue{client: o.client, timers: timers}
		if err := errors.Join(q.push(ctx, c.pending+c.fired), q.fire(ctx, c.fired, 5000)); err != nil {
			return err
		}
		sides = append(sides, side{c.name, func() (float64, error) {
			start := time.Now()
			err := q.fire(ctx, measured, page)
			return float64(time.Since(start).Microseconds()) / measured, errors.Join(err, q.push(ctx, measured))
		}})
	}
	return o.compare("timers", fmt.Sprintf("pages of %d", page), sides...)
}
