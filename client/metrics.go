package keel

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/keelstate/keelstate/client/internal/observe"
	"github.com/keelstate/keelstate/internal/base"
)

// WithMeterProvider records the client's calls, latency, retries, errors, throttling and detours, as
// docs/client-metrics.md lists them. Without it nothing is recorded.
func WithMeterProvider(p metric.MeterProvider) Option { return func(o *options) { o.meters = p } }

func reasonOf(err error) Code {
	if err == nil {
		return ""
	}
	return asError(err).Code
}

// ended records a call. It takes the address of the call's error, so that it can be deferred.
func (c *Client) ended(ctx context.Context, op observe.Operation, begun time.Time, err *error) {
	if c.metrics != nil {
		c.metrics.Count(ctx, op, reasonOf(*err))
		c.metrics.Time(ctx, op, time.Since(begun))
	}
}

// ended records a batch at its first result. A pipeline may ask for that long after the last answer.
func (p *Pending) ended(ctx context.Context, err error) {
	m := p.client.metrics
	if m == nil || p.begun.IsZero() || p.recorded.Swap(true) {
		return
	}
	end := time.Now()
	if err == nil {
		end = lastAnswer(p.parts, p.begun)
	}
	m.Count(ctx, observe.Write, reasonOf(err))
	m.Time(ctx, observe.Write, end.Sub(p.begun))
}

// lastAnswer returns when the last of some parts was done, which all must be.
func lastAnswer(parts []*part, last time.Time) time.Time {
	for _, p := range parts {
		if last = lastAnswer(p.write.next, last); p.write.ended.After(last) {
			last = p.write.ended
		}
	}
	return last
}

// pausing takes in that a call which has waited since some time pauses before its next attempt.
func (c *Client) pausing(since time.Time, pause time.Duration, why *Error) {
	switch {
	case why == nil:
	case why.Code == base.ErrOverloaded.Reason:
		c.metrics.Throttled(pause, why.Throttled())
	case time.Since(since) >= patience:
		c.sayWaiting(why)
	}
}
