package keel

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/keelstate/keelstate/internal/base"
)

var codeIncarnation = base.ErrIncarnation.Reason

// era is the time between two reports of a new incarnation to the client's caller (KC7).
// A call belongs to the era in which it began. A write applies only in the oldest
// incarnation that its era has read or written in.
type era struct {
	oldest atomic.Uint64 // that incarnation plus 1; 0 before the first answer
}

func (e *era) incarnation() (incarnation uint64, known bool) {
	n := e.oldest.Load()
	return max(n, 1) - 1, n != 0
}

// saw notes that the caller has read or written in an incarnation.
func (e *era) saw(incarnation uint64) {
	for {
		old := e.oldest.Load()
		if old != 0 && old <= incarnation+1 || e.oldest.CompareAndSwap(old, incarnation+1) {
			return
		}
	}
}

// before says that the caller may rely on state that the incarnation no longer has.
func (e *era) before(incarnation uint64) bool {
	oldest, known := e.incarnation()
	return known && oldest < incarnation
}

func undoneError(incarnation uint64) *Error {
	return newError(ErrIncarnation, OutcomeNotApplied, fmt.Sprintf(
		"the cluster was rolled back to checkpoint data, or recovered, since this client used it, and is in incarnation %d; "+
			"acknowledged writes may be gone, so read your state and source positions again before you write", incarnation))
}

// sessionFor returns the session for a write of an era, or ErrIncarnation.
func (c *Client) sessionFor(ctx context.Context, e *era) (*session, error) {
	newest, _ := e.incarnation()
	if t := c.topo.Load(); t != nil {
		newest = max(newest, t.incarnation)
	}
	s, err := c.currentSession(ctx)
	if err == nil && s.incarnation < newest {
		s.outlived()
		s, err = c.currentSession(ctx)
	}
	if err != nil {
		return nil, err
	}
	if e.before(s.incarnation) {
		return nil, undoneError(s.incarnation)
	}
	e.saw(s.incarnation)
	return s, nil
}

// outlived ends a session of a former incarnation, as the cluster has done already.
func (s *session) outlived() {
	s.end(newError(ErrSessionEnded, OutcomeNotApplied, "the cluster was rolled back or recovered"))
}

// explain replaces the end of a session by ErrIncarnation if that was its cause.
func (c *Client) explain(ctx context.Context, e *era, failure *Error) *Error {
	if failure == nil || failure.Code != codeSessionEnded {
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.attemptTimeout)
	defer cancel()
	s, err := c.currentSession(ctx)
	if err != nil || !e.before(s.incarnation) {
		return failure // the next write asks again
	}
	undone := undoneError(s.incarnation)
	undone.Outcome, undone.Shard = failure.Outcome, failure.Shard
	return undone
}

// report must see the error of a write just before the caller does. After ErrIncarnation,
// the calls that begin from now on belong to a new era.
func (c *Client) report(e *era, err error) {
	if oldest, known := e.incarnation(); known && errors.Is(err, ErrIncarnation) {
		c.enter(e, oldest+1)
	}
}

// enter ends an era whose caller knows that the cluster has reached an incarnation.
func (c *Client) enter(e *era, incarnation uint64) {
	c.mu.Lock()
	s := c.mu.session
	c.mu.Unlock()
	if s != nil && s.incarnation < incarnation {
		s.outlived()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// With one session, it writes nothing more.
	if c.mu.over == nil && e.before(incarnation) && c.era.CompareAndSwap(e, &era{}) {
		c.joinBuffers.Clear() // the caller may rewind its source and abandon them
	}
}
