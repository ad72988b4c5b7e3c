package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"time"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
	keel "github.com/keelstate/keelstate/client"
	"github.com/keelstate/keelstate/client/internal/intercept"
	"github.com/keelstate/keelstate/client/internal/txn"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
)

const (
	maxFlights           = 3
	firstBatch, maxBatch = 64, 2000
	// A batch is sized to stay within these. A request may have twice the items and four times the bytes.
	aimItems, aimBytes, aimTime = 5000, 2 << 20, time.Second
	// aimWaits is how many round trips a batch may take if they are slow, because a smaller one would need them too.
	aimWaits = 16
	// starving is the number of conflicts in a row at which a worker asks the others to pause.
	starving = 4
)

// errAgain says that the flights were undone, and their records are in the queue again.
var errAgain = errors.New("the batch will run again")

// flight is a batch from its first function to the last answer.
type flight struct {
	txn.Batch
	begun   time.Time
	entries []*entry
	// size counts its records or timers, and blame names the first one in an error.
	size     int
	blame    func(error) error
	before   map[*partition]progress
	touched  map[*span]bool
	requests []*request
}

func newFlight(size int, blame func(error) error) *flight {
	return &flight{Batch: txn.Batch{Keys: make([]*txn.Key, 0, size)}, begun: time.Now(), size: size, blame: blame,
		before: map[*partition]progress{}, touched: map[*span]bool{}}
}

// request is an atomic write to one shard.
type request struct {
	shard   int
	content pb.WriteRequest
	bytes   int
	spans   map[*span]owner.Span
	wait    func(context.Context) error
}

func (r *request) add(m *pb.Mutation) {
	m.Ordinal = uint32(len(r.content.Mutations))
	r.content.Mutations = append(r.content.Mutations, m)
	r.bytes += len(m.Key) + len(m.Value)
	for _, e := range m.Elements {
		r.bytes += len(e)
	}
	for _, e := range m.Entries {
		r.bytes += len(e.UserKey) + len(e.Value)
	}
}

func (w *worker) shardOf(g keygroup.Group) int {
	return sort.Search(len(w.shards), func(i int) bool { return w.shards[i].Hi > g })
}

// requests changes spans, and puts them in requests of at most so many, from the last key group to the first.
func (w *worker) requests(spans []*span, most int, change func(*span)) (out []*request) {
	var r *request
	descending := func(a, b *span) int { return cmp.Compare(b.sent.Lo, a.sent.Lo) }
	for _, s := range slices.SortedFunc(slices.Values(spans), descending) {
		if shard := w.shardOf(keygroup.Group(s.sent.Lo)); r == nil || r.shard != shard || len(r.spans) == most {
			r = &request{shard: shard, spans: map[*span]owner.Span{}}
			out = append(out, r)
		}
		follows := s.sent.Stamp
		change(s)
		w.stamp++
		s.sent.Stamp = w.stamp
		r.spans[s] = s.sent
		r.add(intercept.SpanMutation(w.Job.Declaration().ID, follows, &s.sent))
	}
	return out
}

// catchUp gives a span all that the worker knows.
func (w *worker) catchUp(s *span) {
	to, p := &s.sent, s.of
	if to.Watermark = max(to.Watermark, p.watermark); p.next > to.Next {
		to.Next, to.Epoch = p.next, max(to.Epoch, p.epoch)
	}
	to.Reached, to.Idle, to.Starved = max(to.Reached, w.watermark), p.idle, w.conflicts >= starving
	to.Source = cmp.Or(to.Source, w.extent.ID)
}

// store writes spans alone, while there is no flight. An acquisition needs them in order (OW6).
func (w *worker) store(ctx context.Context, spans []*span, inOrder bool, change func(*span)) error {
	requests := w.requests(spans, maxBatch, change)
	for len(requests) > 0 {
		n := len(requests)
		if inOrder {
			n = 1
		}
		w.start(ctx, requests[:n])
		if failures := w.await(ctx, requests[:n]); failures != nil {
			return cmp.Or(w.checkShards(), failures[0])
		}
		requests = requests[n:]
	}
	return nil
}

func (w *worker) start(ctx context.Context, requests []*request) {
	for _, r := range requests {
		r.wait = w.Write(ctx, w.shards[r.shard], &r.content)
	}
}

func (w *worker) await(ctx context.Context, requests []*request) (failures []error) {
	defer w.waiting()()
	for _, r := range requests {
		if err := r.wait(ctx); err != nil {
			failures = append(failures, err)
			continue
		}
		for s, written := range r.spans {
			s.stored = written
		}
	}
	return failures
}

// send starts the writes of a batch whose functions have run (CO1), and sizes the next one.
func (w *worker) send(ctx context.Context, f *flight) error {
	f.requests = w.requests(slices.Collect(maps.Keys(f.touched)), len(f.touched), w.catchUp)
	byShard := make([]*request, len(w.shards))
	for _, r := range f.requests {
		byShard[r.shard] = r
	}
	for _, k := range f.Keys {
		r := byShard[w.shardOf(k.Group)]
		r.content.Preconditions = append(r.content.Preconditions, k.Preconditions...)
		for _, p := range k.Preconditions {
			r.bytes += len(p.Key) + len(p.UserKey) + len(p.Value)
		}
		for _, m := range k.Mutations {
			r.add(m)
		}
	}
	load := float64(time.Since(f.begun)+1) / float64(max(aimTime, aimWaits*w.longestWait))
	for _, r := range f.requests {
		items := len(r.content.Mutations) + len(r.content.Preconditions)
		load = max(load, float64(items)/aimItems, float64(r.bytes)/aimBytes)
	}
	w.limit = max(1, int(min(float64(w.limit), float64(f.size)/load)))
	w.start(ctx, f.requests)
	w.flights, w.batches = append(w.flights, f), append(w.batches, &f.Batch)
	if w.conflicts > 0 { // each failure would also cost the batches behind it
		return w.Settle(ctx)
	}
	return w.land(ctx, maxFlights-1)
}

// Settle waits for all flights.
func (w *worker) Settle(ctx context.Context) error { return w.land(ctx, 0) }

// land waits until at most so many flights are left. If one has failed, it undoes all.
func (w *worker) land(ctx context.Context, left int) error {
	for len(w.flights) > left {
		f := w.flights[0]
		if failures := w.await(ctx, f.requests); failures != nil {
			return w.abandon(ctx, failures)
		}
		if len(f.Keys) > 0 {
			w.conflicts, w.backoff = 0, 0
		}
		w.limit = min(w.limit+w.limit/2+1, maxBatch)
		w.flights, w.batches = slices.Delete(w.flights, 0, 1), slices.Delete(w.batches, 0, 1)
	}
	return nil
}

// abandon follows a failure of the oldest flight. What later ones have stored in other spans stays.
func (w *worker) abandon(ctx context.Context, failures []error) error {
	oldest, cause := w.flights[0], failures[0]
	for _, f := range w.flights[1:] {
		failures = append(failures, w.await(ctx, f.requests)...)
	}
	for _, f := range slices.Backward(w.flights) {
		w.queue = slices.Concat(f.entries, w.queue)
		for p, before := range f.before {
			p.progress = before
		}
		for s := range f.touched {
			s.sent = s.stored
		}
	}
	w.flights, w.batches = nil, nil
	for _, err := range failures {
		e, ok := errors.AsType[*keel.Error](err)
		if !ok || e.Outcome != keel.OutcomeNotApplied || errors.Is(e, keel.ErrIncarnation) {
			return err
		}
	}
	return w.retry(oldest, cause)
}

// retry decides about a batch that has failed. Halving it ends at the record that the cluster refuses.
func (w *worker) retry(f *flight, cause error) error {
	if err := w.checkShards(); err != nil || !refused(cause) {
		return cmp.Or(err, cause)
	}
	w.limit = max(1, f.size/2)
	if !errors.Is(cause, keel.ErrPrecondition) {
		if f.size == 1 {
			return f.blame(fmt.Errorf("the cluster refuses what the function does: %w", cause))
		}
	} else if w.conflicts++; w.conflicts == starving {
		w.warn("what the functions read keeps changing, which is slow; give all producers the same partitioner, "+
			"and states a TTL of more than a few seconds", cause)
	}
	return errAgain
}
