package mixed

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"time"

	keel "github.com/keelstate/keelstate/client"
)

const (
	// clockLead is how far a shard's clock may be ahead of the wall clock (docs/ttl.md).
	clockLead = time.Second
	allTimers = 10_000
)

// effects returns a record's entry, and the timer that it sets in a namespace of its own. Every fifth is in the
// past, behind all timers of earlier records.
func (c *streamClient) effects(record int64) []keel.Mutation {
	key, namespace := keyOfRecord(record), fmt.Sprint(record)
	at := time.UnixMilli(time.Now().UnixMilli() + record%400)
	if inEventTime(record) {
		at = eventTimeAt(uint64(record)/uint64(len(partitions)) + uint64(record%11))
	}
	if record%5 == 0 {
		at = eventTimeAt(0).Add(-time.Duration(record) * time.Millisecond)
	}
	set := c.clockTimers.In(namespace).SetOp
	if inEventTime(record) {
		set = c.eventTimers.In(namespace).SetOp
	}
	return []keel.Mutation{c.list.AddOp(key, entryOf(entryRecord, record, at)), set(key, at)}
}

// duePage has timers of both kinds.
type duePage []keel.Timer

// recordOf returns -1, which no list accepts, for a namespace that no record has set.
func recordOf(t keel.Timer) int64 {
	namespace, _ := t.Namespace.Bytes()
	record, err := strconv.ParseInt(string(namespace), 10, 64)
	if err != nil {
		return -1
	}
	return record
}

func notAfter(timers []keel.Timer, now time.Time) error {
	for _, t := range timers {
		if t.Time.After(now) {
			return fmt.Errorf("the timer of record %d is due %v early", recordOf(t), t.Time.Sub(now))
		}
	}
	return nil
}

func (c *streamClient) due(ctx context.Context, groups keel.KeyGroups, watermark time.Time,
	limit int) (duePage, error) {
	events, err := c.eventTimers.Due(ctx, groups, watermark, limit)
	if err != nil {
		return nil, err
	}
	clocks, err := c.clockTimers.DueNow(ctx, groups, limit)
	return slices.Concat(events, clocks),
		errors.Join(err, notAfter(events, watermark), notAfter(clocks, time.Now().Add(clockLead)))
}

// fire adds the consumption and the effect of each timer to a batch.
func (c *streamClient) fire(b *keel.Batch, due duePage) *keel.Batch {
	for _, t := range due {
		consume := c.clockTimers.ConsumeOp
		if inEventTime(recordOf(t)) {
			consume = c.eventTimers.ConsumeOp
		}
		b.Add(c.list.AddOp(t.Key, entryOf(entryFired, recordOf(t), t.Time)), consume(t))
	}
	return b
}

// compete lets two clients that own nothing fire the same timers at once.
func (s *stream) compete(due duePage) (failed error) {
	var open []*keel.Pending
	for _, c := range s.clients[:2] {
		open = append(open, c.fire(c.client.Batch(), due).Start(s.ctx))
	}
	for _, p := range open {
		switch _, err := p.Wait(s.ctx); {
		case errors.Is(err, keel.ErrPrecondition):
			s.count.racesLost.Add(1)
		case err != nil:
			failed = err
		case len(due) > 0:
			s.count.timerPages.Add(1)
		}
	}
	return failed
}

// handleTimers competes with the workers for the timers that next returns.
func (s *stream) handleTimers(next func() (duePage, error)) error {
	for s.working.Err() == nil {
		settled := s.rollbacksDone.Load()
		due, err := next()
		if err == nil {
			err = s.compete(due)
		}
		if err != nil && !s.rolledBackSince(settled) {
			return err
		}
		pause(s.working, 400*time.Millisecond)
	}
	return nil
}

// awaitClockTimers waits at the shards for timers in processing time.
func (s *stream) awaitClockTimers() (duePage, error) {
	due, err := s.clients[0].clockTimers.Due(s.working, keel.KeyGroups{}, 200)
	if s.working.Err() != nil {
		return nil, nil
	}
	return due, errors.Join(err, notAfter(due, time.Now().Add(clockLead)))
}

// dueEventTimers also checks that Due passes over no timer that is set before and after the call.
// A slow shard may be left out, so only an empty answer or a later timer of its key group tells.
func (s *stream) dueEventTimers() (duePage, error) {
	timers, watermark := s.clients[1].eventTimers, eventTimeAt(s.head())
	before, err := collected(timers.Scan(s.ctx, keel.ScanOptions{}))
	if err != nil {
		return nil, err
	}
	due, err := timers.Due(s.ctx, keel.KeyGroups{}, watermark, allTimers/4)
	if err = errors.Join(err, notAfter(due, watermark)); err != nil {
		return nil, err
	}
	passed := slices.DeleteFunc(before, func(t keel.Timer) bool {
		later := func(d keel.Timer) bool { return d.Group == t.Group && d.Time.After(t.Time) }
		return t.Time.After(watermark) || slices.ContainsFunc(due, sameTimer(t)) ||
			len(due) > 0 && !slices.ContainsFunc(due, later)
	})
	if len(passed) == 0 {
		return due, nil
	}
	after, err := collected(timers.Scan(s.ctx, keel.ScanOptions{}))
	for _, t := range passed {
		if slices.ContainsFunc(after, sameTimer(t)) {
			return nil, fmt.Errorf("the timer of record %d is set and %v behind the watermark, but is not due",
				recordOf(t), watermark.Sub(t.Time))
		}
	}
	return due, err
}

func sameTimer(a keel.Timer) func(keel.Timer) bool {
	return func(b keel.Timer) bool { return a.Version == b.Version && a.Group == b.Group }
}

func collected[T any](all iter.Seq2[T, error]) (items []T, _ error) {
	for item, err := range all {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// fireRest fires what is due at the end of the source, and fails while any timer is set.
func (s *stream) fireRest() error {
	c := s.clients[0]
	due, err := c.due(s.ctx, keel.KeyGroups{}, eventTimeAt(s.end).Add(time.Hour), allTimers/4)
	if err == nil {
		err = s.compete(due)
	}
	if err != nil {
		s.fail(fmt.Errorf("firing the last timers: %w", err))
		return err
	}
	return c.noTimers(s.ctx)
}

func (c *streamClient) noTimers(ctx context.Context) error {
	events, errEvents := collected(c.eventTimers.Scan(ctx, keel.ScanOptions{}))
	clocks, errClocks := collected(c.clockTimers.Scan(ctx, keel.ScanOptions{}))
	if left := slices.Concat(events, clocks); len(left) > 0 {
		return fmt.Errorf("%d are left, such as %+v", len(left), left[0])
	}
	return errors.Join(errEvents, errClocks)
}
