package mixed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/jepsen/internal/job"
)

// stream is a job with ownership of key groups. Workers that are replaced all the time append each
// record of a source to the list of its key and set a timer, whose handlers append to that list
// too. Readers copy the lists from their feed. A ledger checks each list and each copy.
type stream struct {
	crew
	began   time.Time
	clients []*streamClient
	readers []*feedReader
	// absent reads only when all is healed, so its cursor is from before the faults.
	absent    *feedReader
	savepoint streamSavepoint

	rollbacksBegun, rollbacksDone atomic.Int64

	count struct{ batches, reloads, fencedPlain, fencedPositioned, timerPages, racesLost atomic.Int64 }

	// turn guards the rest, and is held by whoever acquires key groups or rolls back.
	turn              turn
	r                 *rand.Rand
	hired             int
	workers, sleepers []*jobWorker
	// end is where the source has ended.
	end uint64
}

// streamClient is a client with its handles.
type streamClient struct {
	client      *keel.Client
	space       *keel.Keyspace
	job         *keel.Job
	list        *keel.List[string]
	eventTimers *keel.EventTimers
	clockTimers *keel.ProcessingTimers
	probe       *keel.Value[int64]
}

func newStreamClient(c *crew, options ...keel.Option) (*streamClient, error) {
	client, err := c.open(options...)
	if err != nil {
		return nil, err
	}
	ctx, space := c.ctx, c.keyspace(client, "job")
	fed := space.WithFeed(keel.Feed{})
	return &streamClient{
		client:      client,
		space:       space,
		job:         declared[*keel.Job](c)(keel.DeclareJob(ctx, space, "job")),
		list:        declared[*keel.List[string]](c)(keel.DeclareList(ctx, fed, "entries", keel.String)),
		eventTimers: declared[*keel.EventTimers](c)(keel.DeclareEventTimers(ctx, space, "event-timers")),
		clockTimers: declared[*keel.ProcessingTimers](c)(keel.DeclareProcessingTimers(ctx, space, "clock-timers")),
		probe:       declared[*keel.Value[int64]](c)(keel.DeclareValue(ctx, space, "probe", keel.Int64)),
	}, ctx.Err()
}

// Start implements job.Job.
func (s *stream) Start(ctx context.Context, env job.Env) error { return s.begin(ctx, env, s.start) }

func (s *stream) start() error {
	s.r, s.turn = s.fork(), make(turn, 1)
	for range 4 {
		client, err := newStreamClient(&s.crew)
		if err != nil {
			return err
		}
		s.clients = append(s.clients, client)
	}
	s.absent = &feedReader{stream: s, streamClient: s.clients[0], name: "the absent reader", start: keel.FromNow}
	if err := s.absent.catchUp(); err != nil {
		return err
	}
	s.absent.start = keel.FromOldest
	s.readers = []*feedReader{
		{stream: s, streamClient: s.clients[2], name: "the reader of the content", start: keel.FromContent},
		{stream: s, streamClient: s.clients[3], name: "the reader of all changes", start: keel.FromOldest},
	}
	s.began = time.Now()
	for _, reader := range s.readers {
		rnd := s.fork()
		s.spawn(reader.name, func() error { return reader.run(rnd) })
	}
	rnd := s.fork()
	s.spawn("replacing workers", func() error { return s.direct(rnd) })
	s.spawn("the handler in event time", func() error { return s.handleTimers(s.dueEventTimers) })
	s.spawn("the handler in processing time", func() error { return s.handleTimers(s.awaitClockTimers) })
	return s.replaceWorkers()
}

// head is the first offset that the partitions do not have yet.
func (s *stream) head() uint64 { return uint64(time.Since(s.began) / s.sourcePeriod()) }

// rolledBackSince says whether a rollback was under way at any time since rollbacksDone had a value.
func (s *stream) rolledBackSince(done int64) bool { return s.rollbacksBegun.Load() != done }

// At implements job.Job.
func (s *stream) At(ctx context.Context, m job.Moment) error {
	return s.step(ctx, map[job.Moment]func() error{
		job.Healed:          s.awaitProgress,
		job.BeforeSavepoint: s.beforeSavepoint,
		job.AfterSavepoint:  s.afterSavepoint,
		job.BeforeRollback:  s.beforeRollback,
		job.AfterRollback:   s.afterRollback,
	}[m])
}

func (s *stream) awaitProgress() error {
	if err := s.absent.catchUp(); err != nil {
		return err
	}
	return s.awaitMore(counters{"applied batches": &s.count.batches, "pages of fired timers": &s.count.timerPages,
		"changes for " + s.readers[0].name: &s.readers[0].changes,
		"changes for " + s.readers[1].name: &s.readers[1].changes})
}

// Finish implements job.Job.
func (s *stream) Finish(ctx context.Context) (string, error) {
	if err := s.step(ctx, s.finish); err != nil {
		return "", err
	}
	n := &s.count
	return fmt.Sprintf("%d records and timers counted once; %d workers, %d reloads, %d fenced writes, %d lost races",
		recordAt(0, s.end), s.hired, n.reloads.Load(), n.fencedPositioned.Load()+n.fencedPlain.Load(),
		n.racesLost.Load()), nil
}

// finish ends the source once every kind of conflict has happened, and checks the final state and every copy of it.
func (s *stream) finish() error {
	n := &s.count
	if err := s.awaitAbove(counters{"fenced writes without a position": &n.fencedPlain, "reloads": &n.reloads,
		"fenced writes with a position": &n.fencedPositioned, "races for a timer": &n.racesLost}, nil); err != nil {
		return err
	}
	if err := s.join(); err != nil {
		return err
	}
	if err := s.await("every timer has fired", s.fireRest); err != nil {
		return err
	}
	positions, err := s.positions()
	if err != nil {
		return err
	}
	for group, p := range positions {
		if p.offsets != (offsets{s.end, s.end}) {
			return fmt.Errorf("key group %d ends at %v, and the source at %d", group, p.offsets, s.end)
		}
	}
	lists, err := s.clients[0].auditEnd(s.ctx, s.end)
	if err != nil {
		return err
	}
	replay := &feedReader{stream: s, streamClient: s.clients[1], name: "a replay of the feed", start: keel.FromOldest}
	for _, r := range append(s.readers, s.absent, replay) {
		err := r.catchUp()
		if errors.Is(err, keel.ErrCursorExpired) && s.rolledBackSince(r.copy.rollbacksDone) {
			r.copy.cursor = ""
			err = r.catchUp()
		}
		if err != nil {
			return err
		}
		if err := r.copy.equals(lists); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
	}
	return s.dropStates()
}
