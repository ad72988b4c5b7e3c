package proposer

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelstate/keelstate/cluster/internal/metrics"
	"github.com/keelstate/keelstate/cluster/internal/raftgroup"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/raftfsm"
)

// Bounds of one shard's proposal queue. When it is full a write is refused with
// base.ErrOverloaded before it is proposed.
const (
	maxQueuedRequests = 16 << 10
	maxQueuedBytes    = 64 << 20
	// An entry takes what is waiting, up to these bounds; a single larger
	// request still goes, alone.
	maxEntryRequests = 1024
	maxEntryBytes    = 1 << 20
	// An entry stays far below what the decoder admits for one command: one
	// that could not be read would stop every replica.
	maxEntryMutations = raftfsm.MaxCommandMutations / 2
	maxEntryItems     = raftfsm.MaxCommandItems / 2
	// maxEntriesInFlight entries are proposed and not yet applied, or maxEntriesFar
	// if the followers are far.
	maxEntriesInFlight = 4
	maxEntriesFar      = 16
	// With an entry in flight, the next goes when the queue is worth as much: it
	// holds as many requests as are in flight, or so many bytes.
	worthwhileBytes = 256 << 10
	// maxLinger bounds the wait for requests that are on their way (see pace).
	maxLinger = 500 * time.Microsecond
)

// Write is one request that waits to be proposed or applied.
type Write struct {
	Encoded []byte // by raftfsm.AppendRequest
	// Mutations counts mutations and preconditions; Items their elements,
	// entries and sources.
	Mutations, Items int
	// Revision is that of the metadata in which the session was seen alive; the
	// entry carries the lowest of its requests, so that a session which ended
	// meanwhile is not opened again by it (W3).
	Revision base.Revision
	Done     func(raftfsm.Result)
}

// Proposer coalesces the writes of one shard into Raft entries, in the order
// of Submit: requests of one session are never reordered here.
//
// Two goroutines belong to it: the batcher, which fills and proposes entries,
// and the completer, which waits for them in order and answers.
type Proposer struct {
	// propose hands an encoded entry to Raft; it is a seam for tests.
	propose func(entry []byte, timeout time.Duration) raft.ApplyFuture
	// stamp returns the leader's stamp for an entry, or why this replica cannot
	// propose.
	stamp func() (stampMs uint64, err error)
	// await waits for a future of raft, which may never answer once raft is
	// shut down.
	await func(raft.Future) error
	// roundTrip is the network's part of the time that a commit takes.
	roundTrip func() time.Duration
	metrics   *metrics.Group
	waves     *Waves

	inFlight chan proposed // capacity maxEntriesFar; closed by the batcher

	wg sync.WaitGroup
	mu struct {
		sync.Mutex
		// wake tells the batcher that pace, the queue or closed has changed enough.
		wake   *sync.Cond
		queue  []Write
		bytes  int
		pace   pace
		brake  brake
		closed bool
		// wakeAt is how long the queue must be for the batcher to be woken.
		wakeAt int
	}
}

// proposed is an entry in Raft's hands with the requests that are in it.
type proposed struct {
	future raft.ApplyFuture
	writes []Write
	at     time.Time
	wave   *wave
}

// New starts a proposer; the functions are described at its fields.
func New(propose func([]byte, time.Duration) raft.ApplyFuture, roundTrip func() time.Duration,
	stamp func() (uint64, error), await func(raft.Future) error, m *metrics.Group, waves *Waves) *Proposer {
	p := &Proposer{propose: propose, roundTrip: roundTrip, stamp: stamp, await: await, metrics: m, waves: waves,
		inFlight: make(chan proposed, maxEntriesFar)}
	p.mu.wake = sync.NewCond(&p.mu)
	p.wg.Add(2)
	go p.batch()
	go p.complete()
	return p
}

// Submit queues a write. Done is called exactly once, from another goroutine,
// unless Submit returns an error.
func (p *Proposer) Submit(w Write) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.mu.closed:
		return base.ErrShuttingDown
	case len(p.mu.queue) >= maxQueuedRequests || p.mu.bytes+len(w.Encoded) > maxQueuedBytes:
		p.metrics.Refused(base.ErrOverloaded)
		return &base.Error{Cause: base.ErrOverloaded, Ordinal: -1, RetryAfter: 50 * time.Millisecond,
			Hint: "the shard's write queue is full; retry after a pause or send fewer writes at once"}
	}
	p.mu.queue = append(p.mu.queue, w)
	p.mu.bytes += len(w.Encoded)
	if len(p.mu.queue) >= p.mu.wakeAt || p.mu.bytes >= worthwhileBytes {
		p.mu.wake.Signal()
	}
	return nil
}

// take waits until the next entry is worth its cost and removes it from the
// queue; nil when the proposer is closed and the queue is empty.
func (p *Proposer) take() []Write {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.mu.closed && !p.mu.pace.ready(len(p.mu.queue), p.mu.bytes) {
		p.waitLocked()
	}
	p.brakeLocked()
	if w := p.waves.ahead(); w != nil && !p.mu.closed && p.mu.bytes < worthwhileBytes {
		p.mu.Unlock()
		w.wait()
		p.mu.Lock()
	}
	p.lingerLocked()
	for p.mu.pace.full() {
		p.mu.wake.Wait() // closed, and its entries are still in flight
	}
	if len(p.mu.queue) == 0 {
		return nil
	}
	n, bytes, mutations, items := 0, 0, 0, 0
	for n < len(p.mu.queue) && n < maxEntryRequests {
		w := &p.mu.queue[n]
		if n > 0 && (bytes+len(w.Encoded) > maxEntryBytes || mutations+w.Mutations > maxEntryMutations || items+w.Items > maxEntryItems) {
			break
		}
		bytes += len(w.Encoded)
		mutations += w.Mutations
		items += w.Items
		n++
	}
	taken := append([]Write(nil), p.mu.queue[:n]...)
	rest := copy(p.mu.queue, p.mu.queue[n:])
	clear(p.mu.queue[rest:])
	p.mu.queue = p.mu.queue[:rest]
	p.mu.bytes -= bytes
	p.mu.pace.depart(n)
	p.mu.brake.depart(bytes)
	return taken
}

// waitLocked waits until the queue may be ready.
func (p *Proposer) waitLocked() {
	p.mu.wakeAt = p.mu.pace.enough()
	switch {
	case p.mu.pace.gap() == 0 || p.mu.pace.full():
	case len(p.mu.queue) == 0:
		p.mu.wakeAt = 1
	default:
		defer p.wakeAfter(p.mu.pace.untilDue()).Stop()
	}
	p.mu.wake.Wait()
}

func (p *Proposer) wakeAfter(wait time.Duration) *time.Timer {
	return time.AfterFunc(wait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.wake.Broadcast()
	})
}

// gap is that of the pace.
func (p *Proposer) gap() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.pace.gap()
}

// lingerLocked waits for requests that are on their way, at most as long as
// pace says.
func (p *Proposer) lingerLocked() {
	wait := p.mu.pace.linger(len(p.mu.queue))
	if wait <= 0 {
		return
	}
	over := false
	timer := time.AfterFunc(wait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		over = true
		p.mu.wake.Broadcast()
	})
	defer timer.Stop()
	for !over && !p.mu.closed && len(p.mu.queue) < p.mu.pace.expected && p.mu.bytes < worthwhileBytes {
		p.mu.wakeAt = p.mu.pace.expected
		p.mu.wake.Wait()
	}
}

// landed says that an entry is no longer in flight.
func (p *Proposer) landed(requests int, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.pace.roundTrip = p.roundTrip()
	p.mu.pace.land(requests, len(p.mu.queue), took)
	p.mu.wake.Signal()
}

func (p *Proposer) batch() {
	defer p.wg.Done()
	defer close(p.inFlight)
	var requests [][]byte
	for {
		writes := p.take()
		if writes == nil {
			return
		}
		stamp, err := p.stamp()
		if err != nil {
			p.landed(len(writes), 0)
			answerAll(writes, err)
			continue
		}
		requests = requests[:0]
		size := 64
		revision := writes[0].Revision
		for i := range writes {
			requests = append(requests, writes[i].Encoded)
			size += 8 + len(writes[i].Encoded)
			revision = min(revision, writes[i].Revision)
		}
		entry := raftfsm.AppendWrite(make([]byte, 0, size), stamp, revision, requests...)
		p.metrics.Entry(len(writes), len(entry))
		p.inFlight <- proposed{wave: p.waves.join(p.gap()), future: p.propose(entry, raftgroup.EnqueueTimeout),
			writes: writes, at: time.Now()}
	}
}

func (p *Proposer) complete() {
	defer p.wg.Done()
	for e := range p.inFlight {
		err := p.await(e.future)
		p.waves.land(e.wave)
		p.landed(len(e.writes), time.Since(e.at))
		if err != nil {
			answerAll(e.writes, raftgroup.Classify(err))
			continue
		}
		out, ok := e.future.Response().(*raftfsm.Outcome)
		switch {
		case !ok:
			answerAll(e.writes, base.ErrInternal)
		case out.Err != nil:
			answerAll(e.writes, out.Err)
		case len(out.Results) != len(e.writes):
			answerAll(e.writes, base.ErrOutcomeUnknown)
		default:
			p.metrics.Applied(len(e.writes), time.Since(e.at))
			for i := range e.writes {
				e.writes[i].Done(out.Results[i])
			}
		}
	}
}

func answerAll(writes []Write, err error) {
	r := raftfsm.Result{Err: raftgroup.AsError(err)}
	for i := range writes {
		writes[i].Done(r)
	}
}

// Close refuses new writes, lets the queue drain through Raft, which must be
// shut down before so that await answers, and waits for the goroutines.
func (p *Proposer) Close() {
	p.mu.Lock()
	p.mu.closed = true
	p.mu.wake.Broadcast()
	p.mu.Unlock()
	p.wg.Wait()
}

// Queued is the number of writes that wait.
func (p *Proposer) Queued() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.queue)
}
