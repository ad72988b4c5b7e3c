package crashtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/keygroup"
)

// sourcePeriod is how often each partition of the source gets a record.
const sourcePeriod = 50 * time.Millisecond

// stream is the job of the mixed workload. Workers that are replaced all the time append each
// record of a source to the list of its key and set a timer, whose handlers append to that list
// too. Readers copy the lists from their feed. A ledger checks each list and each copy.
type stream struct {
	t *testing.T
	// ctx ends all calls. working ends first, and lets everything finish what it has begun.
	ctx, working context.Context
	abort, stop  context.CancelFunc
	running      sync.WaitGroup
	began        time.Time
	clients      []*streamClient
	readers      []*feedReader
	// absent reads only between the steps, so its cursor is from before each fault.
	absent *feedReader

	rollbacksBegun, rollbacksDone atomic.Int64
	count                         struct{ batches, reloads, fencedPlain, fencedPositioned, timerPages, racesLost atomic.Int64 }

	// turn guards the rest, and is held by whoever acquires key groups or rolls back.
	turn              sync.Mutex
	r                 *rand.Rand
	hired             int
	workers, sleepers []*jobWorker
	// end is where the source has ended.
	end uint64
}

// streamClient is a client with its handles.
type streamClient struct {
	client      *keel.Client
	job         *keel.Job
	list        *keel.List[string]
	eventTimers *keel.EventTimers
	clockTimers *keel.ProcessingTimers
	probe       *keel.Value[int64]
}

func newStreamClient(c *nodes) *streamClient {
	t, ctx, client := c.t, c.t.Context(), c.client(keel.WithCallTimeout(mixedTimeout))
	space := client.Keyspace("stream", keel.String.Type())
	return &streamClient{
		client:      client,
		job:         declared[*keel.Job](t)(keel.DeclareJob(ctx, space, "job")),
		list:        declared[*keel.List[string]](t)(keel.DeclareList(ctx, space.WithFeed(keel.Feed{}), "entries", keel.String)),
		eventTimers: declared[*keel.EventTimers](t)(keel.DeclareEventTimers(ctx, space, "event-timers")),
		clockTimers: declared[*keel.ProcessingTimers](t)(keel.DeclareProcessingTimers(ctx, space, "clock-timers")),
		probe:       declared[*keel.Value[int64]](t)(keel.DeclareValue(ctx, space, "probe", keel.Int64)),
	}
}

// startStream starts the job. The caller must call close.
func startStream(c *nodes, r *rand.Rand) *stream {
	fork := func() *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), 0)) }
	s := &stream{t: c.t, r: fork()}
	s.ctx, s.abort = context.WithCancel(c.t.Context())
	s.working, s.stop = context.WithCancel(s.ctx)
	for range 4 {
		s.clients = append(s.clients, newStreamClient(c))
	}
	s.absent = &feedReader{stream: s, streamClient: s.clients[0], name: "the reader between the steps", start: keel.FromNow}
	s.must(s.absent.name, s.absent.catchUp())
	s.absent.start = keel.FromOldest
	s.readers = []*feedReader{
		{stream: s, streamClient: s.clients[2], name: "the reader of the content", start: keel.FromContent},
		{stream: s, streamClient: s.clients[3], name: "the reader of all changes", start: keel.FromOldest},
	}
	s.began = time.Now()
	for _, reader := range s.readers {
		rnd := fork()
		s.spawn(reader.name, func() error { return reader.run(rnd) })
	}
	rnd := fork()
	s.spawn("replacing workers", func() error { return s.direct(rnd) })
	s.spawn("the handler in event time", func() error { return s.handleTimers(s.dueEventTimers) })
	s.spawn("the handler in processing time", func() error { return s.handleTimers(s.awaitClockTimers) })
	return s
}

func (s *stream) close() {
	s.abort()
	s.running.Wait()
}

func (s *stream) spawn(who string, run func() error) {
	s.running.Go(func() {
		if err := run(); err != nil && s.ctx.Err() == nil {
			s.t.Errorf("job: %s: %v", who, err)
		}
	})
}

func (s *stream) must(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("job: %s: %v", what, err)
	}
}

// head is the first offset that the partitions do not have yet.
func (s *stream) head() uint64 { return uint64(time.Since(s.began) / sourcePeriod) }

// rolledBackSince says whether a rollback was under way at any time since rollbacksDone had a value.
func (s *stream) rolledBackSince(done int64) bool { return s.rollbacksBegun.Load() != done }

// await ends the test at once if a part of the job has failed.
func (s *stream) await(what string, look func() error) {
	s.t.Helper()
	eventually(s.t, what, func() error {
		if s.t.Failed() {
			s.t.FailNow()
		}
		return look()
	})
}

// mark returns a function that waits until each of the counters has risen.
func (s *stream) mark(counters map[string]*atomic.Int64) (await func()) {
	before := map[string]int64{}
	for name, c := range counters {
		before[name] = c.Load()
	}
	return func() {
		s.t.Helper()
		s.await("the job makes progress", func() error {
			for name, c := range counters {
				if c.Load() == before[name] {
					return fmt.Errorf("there are no more %s", name)
				}
			}
			return nil
		})
	}
}

func (s *stream) markProgress() (await func()) {
	return s.mark(map[string]*atomic.Int64{"applied batches": &s.count.batches, "fired timers": &s.count.timerPages,
		"changes for " + s.readers[0].name: &s.readers[0].changes, "changes for " + s.readers[1].name: &s.readers[1].changes})
}

func (s *stream) markConflicts() (await func()) {
	return s.mark(map[string]*atomic.Int64{"fenced writes without a position": &s.count.fencedPlain, "fenced writes with a position": &s.count.fencedPositioned,
		"reloads": &s.count.reloads, "races for a timer": &s.count.racesLost})
}

// storedPosition is a key group's offset in each partition.
type storedPosition struct {
	offsets [len(partitions)]uint64
	fenced  bool
}

// positions returns those of all key groups.
func (s *stream) positions() (all []storedPosition) {
	s.t.Helper()
	owners, err := s.clients[0].job.Owners(s.ctx, keel.KeyGroups{})
	s.must("reading the positions", err)
	groups, err := s.clients[0].client.Share(s.ctx, 0, 1)
	if s.must("counting the key groups", err); len(owners) != groups.Len() {
		s.t.Fatalf("job: %d of %d key groups have an owner", len(owners), groups.Len())
	}
	for _, o := range owners {
		offsets, err := o.Offsets()
		if s.must("reading a position", err); offsets[entryLate] != 0 {
			s.t.Fatalf("job: key group %d has the position of a fenced worker: %v", o.Group, offsets)
		}
		p := storedPosition{fenced: o.Fenced}
		for i, name := range partitions {
			p.offsets[i] = offsets[name]
		}
		all = append(all, p)
	}
	return all
}

// audit reads the lists while no worker can write. Each must have exactly the records before the
// position of its key group.
func (s *stream) audit(when string, positions []storedPosition) map[string]*ledger {
	s.t.Helper()
	lists := map[string]*ledger{}
	for n := range sourceKeys {
		key := sourceKey(n)
		entries, err := collected(s.clients[0].list.All(s.ctx, key))
		s.must(when, err)
		lists[key] = newLedger(key)
		for _, entry := range entries {
			s.must(when, lists[key].add(entry, time.Time{}))
		}
		encoded, err := keel.String.Encode(key)
		s.must(when, err)
		group, err := keygroup.GroupOfKey(keel.String.Type(), encoded, len(positions))
		s.must(when, err)
		for p, offset := range positions[group].offsets {
			s.must(fmt.Sprintf("%s, at offset %d of %s", when, offset, partitions[p]), lists[key].endsAt(p, offset))
		}
	}
	return lists
}

// finish ends the source, and checks the final state and every copy of it.
func (s *stream) finish() {
	s.t.Helper()
	s.stop()
	ended := make(chan struct{})
	go func() { s.running.Wait(); close(ended) }()
	s.await("the job ends", func() error {
		if !closed(ended) {
			return errors.New("a part of it still runs")
		}
		return nil
	})
	s.await("every timer has fired", s.fireRest)
	positions := s.positions()
	for group, p := range positions {
		if slices.Min(p.offsets[:]) != s.end || slices.Max(p.offsets[:]) != s.end {
			s.t.Fatalf("job: key group %d ends at %v, and the source at %d", group, p.offsets, s.end)
		}
	}
	lists := s.audit("at the end", positions)
	for key, l := range lists {
		if len(l.unfired) > 0 {
			s.t.Fatalf("job: the timers of these records of %s are gone without their effect: %v", key, l.unfired)
		}
	}
	replay := &feedReader{stream: s, streamClient: s.clients[1], name: "a replay of the feed", start: keel.FromOldest}
	for _, r := range append(s.readers, s.absent, replay) {
		err := r.catchUp()
		if errors.Is(err, keel.ErrCursorExpired) && s.rolledBackSince(r.copy.rollbacksDone) {
			r.copy.cursor = ""
			err = r.catchUp()
		}
		s.must(r.name, err)
		s.must(r.name, r.copy.equals(lists))
	}
	n := &s.count
	s.t.Logf("the job: %d records and timers, %d batches, %d reloads, %d workers, %d fenced writes with a position and %d without, %d lost races for timers",
		recordAt(0, s.end), n.batches.Load(), n.reloads.Load(), s.hired, n.fencedPositioned.Load(), n.fencedPlain.Load(), n.racesLost.Load())
}
