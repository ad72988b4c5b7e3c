package keel

import (
	"time"

	"github.com/keelstate/keelstate/internal/net/distance"
)

// A message costs both sides about the same for one request as for dozens, and a request that
// reaches a node during a round waits there for the next one anyway. So while a pipe is busy,
// its requests gather until the last message is answered.
const (
	// busyRequests is from how many unanswered requests a pipe is busy.
	busyRequests = 4
	// A message is worth sending with worthFactor times as many requests as are unanswered,
	// or with worthRequests, or with worthBytes.
	worthFactor, worthRequests, worthBytes = 3, 48, 64 << 10
	// maxLinger is the longest that requests wait, counted from the last message.
	maxLinger = 5 * time.Millisecond
)

// linger decides when a pipe sends. It is a value under the pipe's lock.
type linger struct {
	waiting bool
	bytes   int // of the queue
	// The last message left at sentAt. It has the tags above after, and open of them are
	// unanswered.
	sentAt time.Time
	after  uint64
	open   int
}

// answerTimes times one request of a pipe at a time. It is a value under the pipe's lock.
type answerTimes struct {
	tag    uint64 // 0 while none is timed
	sentAt time.Time
	usual  time.Duration // a moving average
	away   distance.Meter
}

func (a *answerTimes) sent(tag uint64) {
	if a.tag == 0 {
		a.tag, a.sentAt = tag, time.Now()
	}
}

func (a *answerTimes) answered(tag uint64) {
	if tag == a.tag {
		took := time.Since(a.sentAt)
		a.tag, a.usual = 0, a.usual+(took-a.usual)/8
		a.away.Observe(took)
	}
}

// patience is how long requests gather. If no answer can come within maxLinger, the time goes to the
// network, and a far node does not wait for the end of a round either.
func (a *answerTimes) patience() time.Duration {
	if roundTrip := a.away.RoundTrip(); roundTrip > maxLinger {
		return min(maxLinger, distance.Gap(roundTrip, a.usual)/4)
	}
	return maxLinger
}

func (l *linger) worthSending(queued, unanswered int) bool {
	return l.open == 0 || unanswered < busyRequests || l.bytes >= worthBytes || queued >= min(worthFactor*unanswered, worthRequests)
}

// answered notes that the pipe no longer waits for a tag.
func (l *linger) answered(tag uint64) {
	if tag > l.after {
		l.open--
	}
}

func (p *pipe[Q, A]) worthSendingLocked() bool {
	return p.mu.linger.worthSending(len(p.mu.queue), len(p.mu.pending))
}

// wakeLocked wakes the sender if it has something to send.
func (p *pipe[Q, A]) wakeLocked() {
	if len(p.mu.queue) > 0 && (!p.mu.linger.waiting || p.worthSendingLocked()) {
		p.mu.wake.Signal()
	}
}

func (p *pipe[Q, A]) lingerLocked() {
	l := &p.mu.linger
	wait := p.mu.times.patience() - time.Since(l.sentAt)
	if wait <= 0 || p.worthSendingLocked() {
		return
	}
	timer := time.AfterFunc(wait, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		l.waiting = false
		p.mu.wake.Signal()
	})
	defer timer.Stop()
	for l.waiting = true; l.waiting && p.mu.err == nil && !p.worthSendingLocked(); {
		p.mu.wake.Wait()
	}
	l.waiting = false
}

// settleLocked takes a request out of those that are unanswered. It is nil if it was not there.
func (p *pipe[Q, A]) settleLocked(tag uint64) *exchange[Q, A] {
	x := p.mu.pending[tag]
	if x != nil {
		delete(p.mu.pending, tag)
		p.mu.linger.answered(tag)
		p.mu.times.answered(tag)
	}
	return x
}
