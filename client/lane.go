package keel

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// maxInternal is how often a request may meet ErrInternal before its outcome is
// left unknown: the next node may fail at it as well.
const maxInternal = 3

// write is one request to one shard under one session number.
type write struct {
	number   uint64
	part     *part
	content  *keelstatepb.WriteRequest // mutations, preconditions, atomic; never changed
	size     int
	reserved int           // of Client.bytes
	done     chan struct{} // closed when token, replayed and err are final
	token    *keelstatepb.Token
	replayed bool
	err      *Error
	ended    time.Time // only for metrics
	// next, final with done, continues the write after a change of the shard map.
	next []*part

	// Guarded by the lane.
	resolved bool // done is closed
	sent     bool // some attempt may have left
	flying   bool // an attempt of the lane's generation is unanswered
	maybe    bool // some attempt may have been applied
	internal int  // answers of ErrInternal
	foreign  foreign
	piece    bool // other writes have the same number
	// gate: the shard's record of this number does not prove that the writes before
	// it were executed. Nothing is sent behind it until it has left the window.
	gate bool
	// The newest attempt, and the pipe that it is on.
	exchange *writeX
	pipe     *writePipe
	// incarnation is the session's: the number means nothing
	// to a later one, which must not apply the write a second time.
	incarnation uint64
}

// lane carries the writes of a session to one shard in order (KC2).
//
// It is in one of two modes. Flowing: a new write is numbered and sent at once,
// behind those that are open. Broken, after the first answer that calls for
// another attempt or a lost connection: nothing is sent until every attempt in
// flight is answered or given up; then all open writes are sent again in order
// and the lane flows.
type lane struct {
	session *session
	shard   uint64
	rng     keygroup.Range // a lane is replaced when its shard gets another range

	mu sync.Mutex
	// window holds the writes from the lowest open one on, by number. A resolved
	// one stays until those before it are resolved.
	window []*write
	space  chan struct{} // closed when the window shrinks, then replaced
	ended  *Error
	gates  int // in the window
	// drained is set when the lane is to be replaced and sends nothing more. It gets
	// a value when nothing is in flight.
	drained chan struct{}
	// settling says that the shard map may have changed since the last final answer.
	settling bool

	// attempt counts the generations of sends; answers to an older one still
	// resolve writes but do not break the lane again.
	attempt  uint64
	inFlight int       // unanswered sends of this generation
	progress time.Time // of the last send into an idle lane, or answer
	stuck    time.Time // since when it has failed without moving its window; else zero
	broken   bool
	resuming bool // a goroutine waits to send again
	cause    cause
	ramp     ramp
	failures int // generations without any final answer
	node     string
	address  string // of node
	why      *Error // what has held the lane up since its last final answer
	// news has one slot: a value ends the pause of a resumption.
	news chan struct{}
}

// cause collects why a generation broke.
type cause struct {
	atOnce     bool // every failure so far can be repaired by sending again now
	retryAfter time.Duration
	set        bool
}

func (c *cause) add(atOnce bool, after time.Duration) {
	c.atOnce = atOnce && (c.atOnce || !c.set)
	c.retryAfter = max(c.retryAfter, after)
	c.set = true
}

func newLane(s *session, e keygroup.Entry) *lane {
	return &lane{session: s, shard: uint64(e.Shard), rng: e.Range, space: make(chan struct{}), news: make(chan struct{}, 1)}
}

// add numbers a write and sends it, or leaves it to the resumption of a broken
// lane. While the window is full it waits; an error means that the write was
// not taken and will not be applied.
func (l *lane) add(ctx context.Context, w *write) *Error {
	for {
		l.mu.Lock()
		if l.ended != nil {
			l.mu.Unlock()
			return l.ended
		}
		if len(l.window) < l.session.client.opts.window {
			break
		}
		space := l.space
		l.mu.Unlock()
		select {
		case <-space:
		case <-ctx.Done():
			return deadlineError(ctx.Err(), OutcomeNotApplied)
		}
	}
	defer l.mu.Unlock()
	w.number = l.session.number.Add(1)
	if l.window = append(l.window, w); len(l.window) == 1 {
		l.stuck = time.Time{}
	}
	if l.broken || l.gates > 0 || l.ramp.holding {
		return nil
	}
	if pipe, r, ok := l.targetLocked(); ok {
		l.sendLocked(pipe, w, l.previousLocked(len(l.window)-1), &r)
	}
	return nil
}

// previousLocked is the newest open number before window[i], which must be
// executed before it; 0 if none is. What is resolved needs no place in the
// order: if it was not executed by now, the shard refuses it as too old once a
// newer number is.
func (l *lane) previousLocked(i int) uint64 {
	for i--; i >= 0; i-- {
		if !l.window[i].resolved {
			return l.window[i].number
		}
	}
	return 0
}

// targetLocked chooses where to send; it breaks the lane and is false if there
// is nowhere.
func (l *lane) targetLocked() (*writePipe, route, bool) {
	c := l.session.client
	r, err := c.routeTo(l.rng)
	if l.drained != nil || r.shard != l.shard || r.rng != l.rng {
		l.session.mapChanged()
		l.settling, err = true, newError(ErrStaleEpoch, OutcomeNotApplied, "the shard map has changed")
	}
	if err == nil {
		var n *node
		if n, err = c.node(r.address); err == nil {
			return n.writes(), r, true
		}
	}
	l.why = asError(err)
	l.breakLocked(false, 0)
	return nil, r, false
}

// sendAllLocked sends every open write that is not in flight, in order, up to the
// first gate and as far as the ramp allows.
func (l *lane) sendAllLocked() {
	limit := l.ramp.limit
	l.ramp = ramp{}
	if len(l.window) == 0 {
		return
	}
	pipe, r, ok := l.targetLocked()
	if !ok {
		return
	}
	previous := uint64(0)
	for _, w := range l.window {
		if !w.resolved {
			if !w.flying && limit > 0 && l.inFlight >= limit {
				l.ramp = ramp{limit: limit, holding: true}
				return
			}
			if !w.flying && !l.sendLocked(pipe, w, previous, &r) {
				return
			}
			previous = w.number
		}
		if w.gate {
			return
		}
	}
}

// sendLocked sends one write; it breaks the lane and is false if it cannot.
func (l *lane) sendLocked(pipe *writePipe, w *write, previous uint64, r *route) bool {
	c := l.session.client
	if !w.sent {
		w.incarnation = l.session.incarnation
	}
	req := &keelstatepb.WriteRequest{
		Shard: l.shard, Epoch: r.epoch, Incarnation: w.incarnation, Session: l.session.id,
		Sequence: w.number, Previous: previous, Floor: l.floorLocked(w.number), BarrierSeen: c.barrier.Load(),
		MetadataRevision: c.revision.Load(), Atomic: w.content.Atomic,
		Preconditions: w.content.Preconditions, Mutations: w.content.Mutations, Ownership: w.content.Ownership,
	}
	attempt, node, address := l.attempt, r.node, r.address
	x := &writeX{req: req, size: w.size, done: func(res *keelstatepb.WriteResult, err error, sent bool) {
		l.answer(w, attempt, node, address, res, err, sent)
	}}
	if err := pipe.enqueue(x); err != nil {
		l.why = fromNode(address, err)
		l.breakLocked(false, 0)
		return false
	}
	w.sent, w.flying, w.exchange, w.pipe = true, true, x, pipe
	if l.inFlight == 0 {
		l.progress = time.Now()
	}
	l.inFlight++
	l.node, l.address = node, address
	return true
}

// floorLocked is the lowest open number of the lane.
func (l *lane) floorLocked(number uint64) uint64 {
	for _, w := range l.window {
		if !w.resolved {
			return min(w.number, number)
		}
	}
	return number
}

// answer takes in what became of one attempt.
func (l *lane) answer(w *write, attempt uint64, node, address string, res *keelstatepb.WriteResult, err error, sent bool) {
	c := l.session.client
	var e *Error
	switch {
	case err != nil:
		e = streamError(address, err, sent)
	case res.GetError() != nil:
		e = fromDetail(res.GetError())
	default:
		c.answered(l.shard, node)
	}
	if e != nil && e.Code == codeSessionEnded && err == nil {
		l.noteEnded(w, attempt, e)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	current := attempt == l.attempt && l.ended == nil
	if current {
		l.inFlight--
		w.flying = false
		l.progress = time.Now()
	}
	switch {
	case w.resolved:
	case e == nil:
		w.replayed = res.GetReplayed()
		l.ramp.succeeded()
		l.failures, l.why, l.settling = 0, nil, false
		l.resolveLocked(w, res.GetToken(), nil)
	case err == nil && e.Code == base.ErrWrongRange.Reason && e.Field == base.FieldAtomic:
		l.finalLocked(w, res, dividedError())
	case final(e, err):
		l.finalLocked(w, res, e)
	case e.Code == base.ErrInternal.Reason && err == nil && w.internal+1 >= maxInternal:
		l.resolveLocked(w, nil, e)
	case w.foreign.everywhere(c, l.shard, node, e):
		l.resolveLocked(w, nil, l.outcomeOf(w, e))
	default:
		l.retryLocked(w, node, e, err, current)
	}
	l.refillLocked()
	l.resumeLocked()
}

// noteEnded: the cluster has ended the session.
func (l *lane) noteEnded(w *write, attempt uint64, e *Error) {
	l.mu.Lock()
	if attempt == l.attempt && l.ended == nil {
		l.inFlight--
		w.flying = false
	}
	l.mu.Unlock()
	l.session.end(e)
}

// finalLocked resolves a write that the shard refused for good.
func (l *lane) finalLocked(w *write, res *keelstatepb.WriteResult, e *Error) {
	l.session.client.noteIncarnation(e)
	w.replayed = res.GetReplayed()
	if w.maybe && !w.replayed && !conclusive(e) {
		// The state may have been dropped, the role lost or the cap reached after an attempt was applied.
		e.Outcome = OutcomeUnknown
	}
	l.failures, l.why, l.settling = 0, nil, false
	l.resolveLocked(w, res.GetToken(), e)
}

// retryLocked takes in an answer that calls for another attempt.
func (l *lane) retryLocked(w *write, node string, e *Error, err error, current bool) {
	c := l.session.client
	if e.Outcome != OutcomeNotApplied {
		w.maybe = true
	}
	if e.Code == base.ErrInternal.Reason && err == nil {
		w.internal++
	}
	if !current {
		return
	}
	c.metrics.Retry(observe.Write, e.Code)
	l.why = rootCause(l.why, e)
	l.settling = l.settling || unsettled(e)
	switch e.Code {
	case base.ErrNotLeader.Reason:
		l.breakLocked(c.misrouted(l.shard, node, e) && l.failures == 0, 0)
	case base.ErrSessionOrder.Reason:
		// Its predecessor was refused; that decides how long to wait.
		l.breakLocked(l.failures == 0, 0)
	case base.ErrStaleEpoch.Reason, base.ErrWrongRange.Reason, base.ErrNoSuchShard.Reason:
		c.misrouted(l.shard, node, e)
		c.refresh()
		l.breakLocked(false, retryAfter(e, l.failures))
	case base.ErrOverloaded.Reason, base.ErrSessionWindow.Reason, base.ErrSessionStale.Reason:
		if e.Field == base.FieldQuota {
			l.ramp.limit = rampStart
		}
		l.breakLocked(false, e.RetryAfter)
	default:
		c.misrouted(l.shard, node, e)
		l.breakLocked(false, retryAfter(e, l.failures))
	}
}

// breakLocked stops the flow.
func (l *lane) breakLocked(atOnce bool, after time.Duration) {
	l.broken = true
	l.cause.add(atOnce, after)
	l.resumeLocked()
}

// resumeLocked starts the resumption of a broken lane when nothing is in flight.
func (l *lane) resumeLocked() {
	if l.drained != nil {
		if l.inFlight == 0 {
			signal(l.drained)
		}
		return
	}
	if !l.broken || l.inFlight > 0 || l.resuming || l.ended != nil {
		return
	}
	wait := max(l.session.client.opts.retryPause(l.failures, l.settling), l.cause.retryAfter)
	if l.cause.atOnce {
		wait = 0
	}
	if l.stuck.IsZero() || len(l.window) == 0 {
		l.stuck = time.Now()
	}
	l.failures++
	l.cause = cause{}
	l.resuming = true
	if !l.session.client.start() {
		return // the client is closing, and ends the lane
	}
	select { // news from before this failure
	case <-l.news:
	default:
	}
	go l.resume(wait, l.stuck, l.why)
}

func (l *lane) resume(wait time.Duration, stuck time.Time, why *Error) {
	c := l.session.client
	defer c.wg.Done()
	c.pausing(stuck, wait, why)
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-t.C:
	case <-l.news:
	case <-l.session.ctx.Done():
		return // the session's end resolves what is open
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended != nil {
		return
	}
	l.attempt++
	l.inFlight = 0
	l.broken, l.resuming = false, false
	l.sendAllLocked()
}

// leaderGrace is how long the writes in flight to a node may go without an
// answer after another one has become the leader.
const leaderGrace = 500 * time.Millisecond

// newLeader takes in that a node has become the leader: a resumption stops
// waiting, and what the former leader does not answer soon is taken back.
func (l *lane) newLeader(node string) {
	signal(l.news)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight == 0 || l.node == node || l.ended != nil || !l.session.client.start() {
		return
	}
	attempt, now := l.attempt, time.Now()
	go func() {
		defer l.session.client.wg.Done()
		if !pause(l.session.ctx, leaderGrace) {
			return
		}
		l.mu.Lock()
		same := attempt == l.attempt
		l.mu.Unlock()
		if same {
			l.takeBack(now, true)
		}
	}()
}

// takeBack gives up the attempts in flight if none was answered since before;
// atOnce says that it is known who may answer instead.
func (l *lane) takeBack(before time.Time, atOnce bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight == 0 || l.resuming || l.ended != nil || l.progress.After(before) {
		return
	}
	c := l.session.client
	c.opts.log.Warn("a node gave no answer in time; trying another", "node", l.node, "shard", l.shard, "open", l.inFlight)
	for range l.inFlight {
		c.metrics.Retry(observe.Write, codeDeadline)
	}
	if l.stuck.IsZero() {
		l.stuck = l.progress
	}
	l.abandonLocked()
	c.misrouted(l.shard, l.node, &Error{})
	c.refresh()
	l.why = deadlineError(context.DeadlineExceeded, OutcomeUnknown).at(l.address)
	l.breakLocked(atOnce, 0)
}

// abandonLocked stops waiting for the attempts in flight.
func (l *lane) abandonLocked() {
	for _, w := range l.window {
		if w.flying {
			unsent, _ := w.pipe.recall(w.exchange)
			unsent = unsent || w.pipe.drop(w.exchange)
			w.maybe, w.flying = w.maybe || !unsent, false
		}
	}
	l.attempt++ // answers still to come belong to the past
	l.inFlight = 0
}

// withdraw handles the end of a caller's context and returns the caller's result.
// A write that no attempt can have applied is taken back; any other stays open.
func (l *lane) withdraw(w *write, ctxErr error) *Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w.resolved {
		return w.err
	}
	e := deadlineError(ctxErr, OutcomeUnknown)
	e.Shard = l.shard
	if w.flying {
		e = e.at(l.address)
	}
	e = e.because(l.why)
	if w.maybe || w.flying && !l.recallLocked(w) {
		return e
	}
	e.Outcome = OutcomeNotApplied
	l.resolveLocked(w, nil, e)
	l.refillLocked()
	return e
}

// recallLocked takes back the attempt in flight if it still waits for a connection.
// Writes behind it that name it as their predecessor are refused and sent again.
func (l *lane) recallLocked(w *write) bool {
	unsent, notified := w.pipe.recall(w.exchange)
	if !notified {
		w.flying = false
		l.inFlight--
		l.resumeLocked()
	}
	if unsent {
		l.session.client.misrouted(l.shard, l.node, &Error{})
	}
	return unsent
}

// resolveLocked makes a write's result final and moves the window.
func (l *lane) resolveLocked(w *write, token *keelstatepb.Token, e *Error) {
	w.resolved = true
	w.token, w.err, w.ended = token, e, l.session.client.metrics.Now()
	if e != nil && e.Shard == 0 {
		e.Shard = l.shard
	}
	if token != nil {
		l.session.client.sawBarrier(token.GetBarrier())
	}
	close(w.done)
	l.session.client.bytes.Release(int64(w.reserved))
	n, gates := 0, l.gates
	for n < len(l.window) && l.window[n].resolved {
		if l.window[n].gate {
			l.gates--
		}
		n++
	}
	if n > 0 {
		l.stuck = time.Time{}
		rest := copy(l.window, l.window[n:])
		clear(l.window[rest:])
		l.window = l.window[:rest]
		close(l.space)
		l.space = make(chan struct{})
	}
	if l.gates < gates && len(l.window) > 0 {
		l.breakLocked(true, 0) // to send what has waited behind the gate
	}
}

// outcomeOf gives a refusal to send again the outcome of the earlier attempts.
func (l *lane) outcomeOf(w *write, why *Error) *Error {
	e := *why
	e.Outcome = OutcomeNotApplied
	if w.maybe || w.flying {
		e.Outcome = OutcomeUnknown
	} else if e.Code == codeSessionEnded {
		e.Retryable = !l.session.client.opts.oneSession // under the next session
	}
	return &e
}

// end resolves everything that is open.
func (l *lane) end(why *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended != nil {
		return
	}
	l.ended = why
	for _, w := range append([]*write(nil), l.window...) {
		if !w.resolved {
			l.resolveLocked(w, nil, l.outcomeOf(w, why))
		}
	}
	close(l.space)
	l.space = make(chan struct{})
}

// final says that a refusal ends the call. Failures of a stream do only if a role
// is missing.
func final(e *Error, transport error) bool {
	if errors.Is(e, ErrPermission) {
		return true
	}
	if transport != nil {
		return false
	}
	// Going by the detail covers the reasons of later releases too.
	refused := !e.Retryable && e.Outcome == OutcomeNotApplied && !turnedAway(e) && e.Code != base.ErrClosed.Reason
	return refused || conclusive(e)
}

// conclusive says that a refusal holds for all attempts of a write: the session records it, or each would get it.
func conclusive(e *Error) bool {
	switch e.Code {
	case base.ErrPrecondition.Reason, base.ErrInvalid.Reason, base.ErrTooLarge.Reason,
		base.ErrWrongKind.Reason, base.ErrOutOfRange.Reason, base.ErrConflict.Reason, base.ErrNotFound.Reason,
		base.ErrUnsupported.Reason, base.ErrSessionForgot.Reason, base.ErrFenced.Reason, base.ErrPosition.Reason:
		return true
	}
	return false
}

var (
	codeSessionEnded = base.ErrSessionEnded.Reason
	codeIdentity     = base.ErrIdentity.Reason
	// A checkpoint that has failed stays failed: whoever asks wants to know.
	codeCheckpoint = base.ErrCheckpoint.Reason
)
