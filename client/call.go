package keel

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/keelstate/keelstate/client/internal/observe"
)

// bounded gives a context without a deadline the client's call timeout.
func (c *Client) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, has := ctx.Deadline(); has || c.opts.callTimeout <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.opts.callTimeout)
}

// CallOption changes how Call makes its attempts.
type CallOption func(*callOptions)

type callOptions struct {
	attempt  time.Duration // 0: the call's context bounds the attempts
	retryFor time.Duration // 0: until the call's context ends
	free     bool          // retries are not counted in the budget
}

// AttemptTimeout bounds each attempt of one Call in place of the client's
// attempt timeout, for requests that take a node long by their nature. Zero
// leaves the bound to the context of the call.
func AttemptTimeout(d time.Duration) CallOption {
	return func(o *callOptions) { o.attempt = max(d, 0) }
}

// RetryFor makes Call give up when its attempts still fail d after the first one
// failed. It never interrupts an attempt. Zero retries until the context ends.
func RetryFor(d time.Duration) CallOption {
	return func(o *callOptions) { o.retryFor = d }
}

func withoutBudget(o *callOptions) { o.free = true }

// Call runs f, which must be idempotent, on a connection to any node that can
// be reached: the endpoints in order, then the nodes learned, but last those
// that did not answer before. f returns the
// error of a generated gRPC client, and Call gives it the form of this package.
// An attempt that exceeds the client's attempt timeout, or that of the options,
// is given up. While no node answers Call tries again until the context ends.
func (c *Client) Call(ctx context.Context, f func(context.Context, grpc.ClientConnInterface) error,
	opts ...CallOption) (err error) {
	defer c.ended(ctx, observe.Control, c.metrics.Now(), &err)
	o := callOptions{attempt: c.opts.attemptTimeout}
	for _, opt := range opts {
		opt(&o)
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	if e := c.callAny(ctx, f, o); e != nil {
		return c.withContacts(e)
	}
	return nil
}

func (c *Client) callAny(ctx context.Context, f func(context.Context, grpc.ClientConnInterface) error,
	o callOptions) *Error {
	c.budget.called()
	since := time.Now()
	var last, why *Error         // why is the newest that says more than that time ran out
	outcome := OutcomeNotApplied // of all attempts so far
	again := false               // an attempt of the round calls for another
	var failingSince time.Time
	for round := 0; ; round++ {
		again = false
		refusal, begun := last, time.Now()
		for _, address := range c.responsiveFirst() {
			n, err := c.node(address)
			if err != nil {
				return asError(err)
			}
			if last != nil {
				c.metrics.Retry(observe.Control, last.Code)
			}
			attempt, done := o.limit(ctx)
			err = f(attempt, n.conn)
			timedOut := attempt.Err() != nil
			done()
			c.noteAnswer(address, err)
			if err == nil {
				return nil
			}
			if last = fromNode(address, err); last.Outcome != OutcomeNotApplied {
				outcome = OutcomeUnknown
			}
			last.Outcome = outcome
			why = rootCause(why, last)
			if turnedAway(last) && ctx.Err() == nil {
				c.redialAfter(address, last)
				again = again || round+1 < dialsFor(last)
				continue // other nodes may still accept the client
			}
			// f is idempotent, so an unknown outcome is no obstacle.
			// The server may say that the attempt's time is over just before our
			// own clock does.
			again = timedOut || last.Retryable && last.Code != codeCheckpoint || last.Code == codeOutcomeUnknown || errors.Is(last, ErrDeadline)
			if ctx.Err() != nil || !again {
				break
			}
			c.pausing(since, 0, why) // a round of silent nodes is long
		}
		// A call that was refused again and again ends with that refusal, whether its
		// deadline falls in a pause or in an attempt that had little time left.
		if round > 1 && refusal.Code != codeDeadline && time.Since(begun) < begun.Sub(failingSince) && outOfTime(ctx, last) {
			refusal.Outcome = outcome
			return refusal
		}
		switch {
		case ctx.Err() != nil:
			return deadlineError(fmt.Errorf("%w: %w", ctx.Err(), last), outcome).because(why)
		case c.ctx.Err() != nil:
			return newError(ErrClosed, outcome, "")
		case !again:
			return last
		case round == 0:
			failingSince = time.Now()
		case o.retryFor > 0 && time.Since(failingSince) >= o.retryFor:
			return last
		}
		wait := max(c.opts.backoff(round), last.RetryAfter)
		if !o.free {
			wait = max(wait, c.budget.take())
		}
		c.pausing(since, wait, why)
		if !pause(ctx, wait) {
			return last
		}
	}
}

// limit is the context of one attempt.
func (o *callOptions) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.attempt == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, o.attempt)
}

// outOfTime reports whether the deadline of ctx has ended an attempt. A node may say so
// just before our own clock does.
func outOfTime(ctx context.Context, last *Error) bool {
	deadline, has := ctx.Deadline()
	return has && (!time.Now().Before(deadline) || last.Code == codeDeadline && time.Until(deadline) < 10*time.Millisecond)
}
