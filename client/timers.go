package keel

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/state/ttl"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	maxDueTimers = 10_000
	// slowShard is how long due timers wait for those of other shards.
	slowShard = 250 * time.Millisecond
)

// Timer is an element of a set of timers.
type Timer struct {
	// Key is of the Go types of Dynamic.
	Key       any
	Namespace Namespace
	Time      time.Time
	Group     uint32
	// Version changes whenever the timer is set again.
	Version uint64
}

// timers is a set of key, namespace and time; see docs/timers.md.
type timers struct{ h handle }

// EventTimers are due when a worker's watermark reaches them. They need cluster version 4.
type EventTimers struct{ timers }

// ProcessingTimers are due when their shard's clock reaches them. They need cluster version 4.
type ProcessingTimers struct{ timers }

type opener func(context.Context, Declaration, any) (*handle, error)

func timersOf[T ~struct{ timers }](ctx context.Context, open opener, name string, kind Kind) (*T, error) {
	h, err := open(ctx, Declaration{Name: name, Kind: kind, ValueType: keygroup.Int64}, Int64)
	if err != nil {
		return nil, err
	}
	return &T{timers{*h}}, nil
}

// DeclareEventTimers declares a set of timers in event time, or opens it if it exists.
func DeclareEventTimers(ctx context.Context, k *Keyspace, name string) (*EventTimers, error) {
	return timersOf[EventTimers](ctx, k.declare, name, KindEventTimers)
}

// OpenEventTimers opens a set of timers in event time that exists.
func OpenEventTimers(ctx context.Context, k *Keyspace, name string) (*EventTimers, error) {
	return timersOf[EventTimers](ctx, k.open, name, KindEventTimers)
}

// DeclareProcessingTimers declares a set of timers in processing time, or opens it if it exists.
func DeclareProcessingTimers(ctx context.Context, k *Keyspace, name string) (*ProcessingTimers, error) {
	return timersOf[ProcessingTimers](ctx, k.declare, name, KindProcessingTimers)
}

// OpenProcessingTimers opens a set of timers in processing time that exists.
func OpenProcessingTimers(ctx context.Context, k *Keyspace, name string) (*ProcessingTimers, error) {
	return timersOf[ProcessingTimers](ctx, k.open, name, KindProcessingTimers)
}

// In returns the handle that sets and deletes timers in a namespace.
func (t *EventTimers) In(namespace string) *EventTimers {
	return &EventTimers{timers{*t.h.in([]byte(namespace))}}
}

// In returns the handle that sets and deletes timers in a namespace.
func (t *ProcessingTimers) In(namespace string) *ProcessingTimers {
	return &ProcessingTimers{timers{*t.h.in([]byte(namespace))}}
}

// Declaration is the set's declaration.
func (t *timers) Declaration() Declaration { return t.h.decl }

func checkTime(field string, t time.Time) error {
	if t.Before(time.UnixMilli(0)) || t.After(time.UnixMilli(ttl.MaxEventTimeMs)) {
		return invalid(field, fmt.Sprintf("it is in the year %d; use a time from 1970 to 9999", t.UTC().Year()))
	}
	return nil
}

// timerOp rounds up to a millisecond, so that no timer is early.
func timerOp(h *handle, key any, op keelstatepb.MutationOp, at time.Time) Mutation {
	m := h.mutation(key, op, checkTime("time", at))
	m.pb.TimeMs = new(uint64(at.Add(time.Millisecond - 1).UnixMilli()))
	m.bytes += 16
	return m
}

// SetOp sets a timer. A key and namespace have one per millisecond; finer times are rounded up.
func (t *timers) SetOp(key any, at time.Time) Mutation {
	return timerOp(&t.h, key, keelstatepb.MutationOp_MUTATION_OP_TIMER_SET, at)
}

// Set is SetOp as a call of its own.
func (t *timers) Set(ctx context.Context, key any, at time.Time) (Token, error) {
	return t.h.client.commit(ctx, t.SetOp(key, at))
}

// DeleteOp deletes a timer if it is set.
func (t *timers) DeleteOp(key any, at time.Time) Mutation {
	return timerOp(&t.h, key, keelstatepb.MutationOp_MUTATION_OP_TIMER_DELETE, at)
}

// Delete is DeleteOp as a call of its own.
func (t *timers) Delete(ctx context.Context, key any, at time.Time) (Token, error) {
	return t.h.client.commit(ctx, t.DeleteOp(key, at))
}

// ConsumeOp deletes a due timer. If it was consumed, deleted or set again since it was read, the
// batch's part for that shard fails with ErrPrecondition. So what the batch does to the timer's
// key happens once.
func (t *timers) ConsumeOp(timer Timer) Mutation {
	h := t.h
	h.namespace = timer.Namespace.toWire()
	m := timerOp(&h, timer.Key, keelstatepb.MutationOp_MUTATION_OP_TIMER_CONSUME, timer.Time)
	m.pb.Version = timer.Version
	return m
}

// Scan lists the timers, due or not, by key group and time.
func (t *timers) Scan(ctx context.Context, o ScanOptions) iter.Seq2[Timer, error] {
	return decoded(valueRows(ctx, &t.h, o, Int64), func(r ScanRow[int64]) (Timer, error) {
		return Timer{Key: r.Key, Namespace: r.Namespace, Time: timeOf(uint64(r.Value)), Group: r.Group, Version: r.Version}, nil
	})
}

// Due returns up to limit timers at or before the worker's watermark, of all namespaces and
// earliest first. It follows the client's earlier writes. It is empty only if none is due, and
// returns a timer again until it is consumed. If more are due, shards and key groups share the page.
func (t *EventTimers) Due(ctx context.Context, groups KeyGroups, watermark time.Time, limit int) ([]Timer, error) {
	if watermark.Before(time.UnixMilli(0)) { // such as the zero time, before the first record
		_, err := t.h.client.keyGroups(ctx, groups)
		return nil, err
	}
	if last := time.UnixMilli(ttl.MaxEventTimeMs); watermark.After(last) {
		watermark = last
	}
	return t.due(ctx, groups, new(uint64(watermark.UnixMilli())), limit, false)
}

// Due waits until timers are due, or the context ends, and returns up to limit of them as
// EventTimers.Due does.
func (t *ProcessingTimers) Due(ctx context.Context, groups KeyGroups, limit int) ([]Timer, error) {
	return t.due(ctx, groups, nil, limit, true)
}

// DueNow is Due without waiting.
func (t *ProcessingTimers) DueNow(ctx context.Context, groups KeyGroups, limit int) ([]Timer, error) {
	return t.due(ctx, groups, nil, limit, false)
}

// duePage is one answer of the search for due timers.
type duePage struct {
	timers []*keelstatepb.Timer
	groups int // that have answered for the first time
	err    error
}

// dueSearch asks all shards at once.
type dueSearch struct {
	*timers
	watermark *uint64
	limit     int
	wait      bool
	pages     chan duePage
	over      chan struct{} // closed when nobody takes pages any more
	running   sync.WaitGroup
}

func (t *timers) due(ctx context.Context, groups KeyGroups, watermark *uint64, limit int, wait bool) ([]Timer, error) {
	c := t.h.client
	if limit < 1 || limit > maxDueTimers {
		return nil, invalid("limit", fmt.Sprintf("it is %d; use 1 to %d", limit, maxDueTimers))
	}
	if !wait {
		var cancel context.CancelFunc
		ctx, cancel = c.bounded(ctx)
		defer cancel()
	}
	groups, err := c.keyGroups(ctx, groups)
	if err == nil {
		err = c.settle(ctx, groups)
	}
	if err != nil {
		return nil, err
	}
	s := &dueSearch{timers: t, watermark: watermark, limit: limit, wait: wait, pages: make(chan duePage), over: make(chan struct{})}
	asking, stop := context.WithCancel(atLeader(ctx))
	defer s.running.Wait()
	defer close(s.over)
	defer stop()
	for _, part := range c.byShard(groups) {
		s.running.Go(func() { s.poll(asking, part) })
	}
	answers, err := s.collect(groups.Len())
	found := sharePage(answers, limit)
	out := make([]Timer, len(found))
	for i := 0; i < len(out) && err == nil; i++ {
		w := found[i]
		out[i] = Timer{Namespace: Namespace{set: w.Namespace != nil, value: w.Namespace}, Time: timeOf(w.GetTimeMs()), Group: w.GetKeyGroup(), Version: w.GetVersion()}
		out[i].Key, err = decodeValue(Dynamic(t.h.decl.KeyType), w.GetKey())
	}
	if err != nil || len(out) == 0 {
		return nil, err
	}
	return out, nil
}

// sharePage chooses up to limit timers from the answers of shards, earliest first. The shards take
// turns, and so do the key groups of each, so that a burst starves no other.
func sharePage(answers [][]*keelstatepb.Timer, limit int) []*keelstatepb.Timer {
	type queued struct {
		*keelstatepb.Timer
		turn int
	}
	byTime := func(a, b *keelstatepb.Timer) int { return cmp.Compare(a.GetTimeMs(), b.GetTimeMs()) }
	byTurn := func(a, b queued) int { return cmp.Or(cmp.Compare(a.turn, b.turn), byTime(a.Timer, b.Timer)) }
	page := slices.Concat(answers...)
	if len(page) > limit {
		all := make([]queued, 0, len(page))
		for _, answer := range answers {
			turns := map[uint32]int{}
			for _, t := range answer {
				turns[t.GetKeyGroup()]++
				all = append(all, queued{t, turns[t.GetKeyGroup()]})
			}
			ofShard := all[len(all)-len(answer):]
			slices.SortFunc(ofShard, byTurn)
			for i := range ofShard {
				ofShard[i].turn = i
			}
		}
		slices.SortFunc(all, byTurn)
		page = page[:limit]
		for i := range page {
			page[i] = all[i].Timer
		}
	}
	slices.SortStableFunc(page, byTime)
	return page
}

// collect returns once every key group has answered, or soon after some have timers.
func (s *dueSearch) collect(silent int) (found [][]*keelstatepb.Timer, _ error) {
	var enough <-chan time.Time
	for silent > 0 || s.wait && len(found) == 0 {
		select {
		case p := <-s.pages:
			if p.err != nil {
				return nil, p.err
			}
			if silent -= p.groups; len(p.timers) > 0 {
				found = append(found, p.timers)
			}
			if len(found) > 0 && enough == nil {
				enough = time.After(slowShard)
			}
		case <-enough:
			return found, nil
		}
	}
	return found, nil
}

// poll asks for the timers of key groups that were in one shard, until it has some.
func (s *dueSearch) poll(ctx context.Context, groups KeyGroups) {
	c := s.h.client
	for wait := time.Duration(0); ; wait = c.pollWait() {
		a, err := c.askGroups(ctx, &keelstatepb.Query{State: s.h.decl.ID, Kind: keelstatepb.QueryKind_QUERY_KIND_DUE_TIMERS,
			WatermarkMs: s.watermark, Limit: uint32(s.limit)}, groups, wait)
		page := duePage{timers: a.GetTimers(), err: err}
		if err == nil && wait > 0 && a.covered != groups { // a split: its new half has not answered yet
			page.groups = a.covered.Len() - groups.Len()
		} else if wait == 0 {
			page.groups = a.covered.Len()
		}
		select {
		case s.pages <- page:
		case <-s.over:
			return
		}
		if rest := (KeyGroups{Lo: a.covered.Hi, Hi: groups.Hi}); err == nil && !rest.Empty() {
			s.running.Go(func() { s.poll(ctx, rest) })
		}
		if groups = a.covered; err != nil || !s.wait || len(page.timers) > 0 {
			return
		}
	}
}
