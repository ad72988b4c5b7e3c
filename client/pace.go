package keel

import (
	"time"

	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/internal/base"
)

// A change of the shard map takes milliseconds. While one may be under way, pauses
// stay at settleStep instead of doubling, and the first settleRetries retries wait
// neither for the retry budget nor for the time that the node suggests.
const (
	settleStep    = 10 * time.Millisecond
	settleRetries = 24
)

// unsettled says that a refusal is one that a change of the shard map causes.
func unsettled(e *Error) bool {
	switch e.Code {
	case base.ErrStaleEpoch.Reason, base.ErrWrongRange.Reason, base.ErrNoSuchShard.Reason, base.ErrNotReady.Reason:
		return true
	}
	return false
}

// retryAfter is the least pause that a refusal asks for before retry number n.
func retryAfter(e *Error, n int) time.Duration {
	if n < settleRetries && unsettled(e) {
		return 0
	}
	return e.RetryAfter
}

// retryPause is the pause before retry number n (from 0).
func (o *options) retryPause(n int, settling bool) time.Duration {
	switch {
	case !settling:
		return o.backoff(n)
	case n < settleRetries:
		return min(o.backoff(n), settleStep)
	}
	return o.backoff(n - settleRetries)
}

// pacer times the retries of a read, a scan or a write without a session.
type pacer struct {
	op       observe.Operation
	since    time.Time // from when the call counts as waiting
	why      *Error
	settling bool
}

// next takes in the refusal of attempt n and returns the pause before the next.
func (p *pacer) next(c *Client, n int, shard uint64, node string, e *Error) time.Duration {
	c.metrics.Retry(p.op, e.Code)
	if c.reroute(shard, node, e) && n == 0 {
		return 0
	}
	p.settling = p.settling && n > 0 || unsettled(e)
	wait := max(c.opts.retryPause(n, p.settling), retryAfter(e, n))
	if !p.settling || n >= settleRetries {
		wait = max(wait, c.budget.take())
	}
	p.why = rootCause(p.why, e)
	c.pausing(p.since, wait, p.why)
	return wait
}
