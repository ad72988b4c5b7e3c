// Package observe records a client's metrics with OpenTelemetry (docs/client-metrics.md).
//
// It must not know how calls are made.
//
// Concurrency: Metrics are safe for concurrent use.
package observe

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/keelstate/keelstate/internal/base"
)

// Operation is a kind of call.
type Operation int

// The kinds of call.
const (
	Write Operation = iota
	Read
	Scan
	Control
)

var operations = [...]string{Write: "write", Read: "read", Scan: "scan", Control: "control"}

// Metrics are those of one client. A nil Metrics records nothing.
type Metrics struct {
	calls, errors, retries metric.Int64Counter
	duration               metric.Float64Histogram
	throttled              metric.Float64Counter
	detours                metric.Int64UpDownCounter
	// The attributes of each operation are made once, so that a call that succeeds allocates nothing.
	add    [len(operations)][]metric.AddOption
	record [len(operations)][]metric.RecordOption

	mu       sync.Mutex
	detoured int // this client's share of detours
}

// New creates the instruments. It returns nil without a provider.
func New(provider metric.MeterProvider) (*Metrics, error) {
	if provider == nil {
		return nil, nil
	}
	m, meter := &Metrics{}, provider.Meter("keelstate.client")
	var errs [6]error
	m.calls, errs[0] = meter.Int64Counter("keelstate.client.calls",
		metric.WithDescription("Calls that have ended."), metric.WithUnit("{call}"))
	m.errors, errs[1] = meter.Int64Counter("keelstate.client.errors",
		metric.WithDescription("Calls that ended in an error."), metric.WithUnit("{call}"))
	m.retries, errs[2] = meter.Int64Counter("keelstate.client.retries",
		metric.WithDescription("Failed attempts that are to be repeated."), metric.WithUnit("{attempt}"))
	m.duration, errs[3] = meter.Float64Histogram("keelstate.client.call.duration",
		metric.WithDescription("Time of a call, with its retries."), metric.WithUnit("s"),
		metric.WithExplicitBucketBoundaries(.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10))
	m.throttled, errs[4] = meter.Float64Counter("keelstate.client.throttled",
		metric.WithDescription("Time paused for a quota or a node's load."), metric.WithUnit("s"))
	m.detours, errs[5] = meter.Int64UpDownCounter("keelstate.client.detours",
		metric.WithDescription("Nodes that are reached by a detour."), metric.WithUnit("{node}"))
	for op, name := range operations {
		set := metric.WithAttributes(attribute.String("operation", name))
		m.add[op], m.record[op] = []metric.AddOption{set}, []metric.RecordOption{set}
	}
	return m, errors.Join(errs[:]...)
}

// Now reads the clock, unless nothing is recorded.
func (m *Metrics) Now() (now time.Time) {
	if m != nil {
		now = time.Now()
	}
	return now
}

// Count records that a call has ended. The reason is empty if it succeeded.
func (m *Metrics) Count(ctx context.Context, op Operation, reason base.Reason) {
	if m == nil {
		return
	}
	m.calls.Add(ctx, 1, m.add[op]...)
	if reason != "" {
		m.errors.Add(ctx, 1, labels(op, reason))
	}
}

// Time records how long a call took.
func (m *Metrics) Time(ctx context.Context, op Operation, took time.Duration) {
	if m != nil {
		m.duration.Record(ctx, took.Seconds(), m.record[op]...)
	}
}

// Retry records a failed attempt.
func (m *Metrics) Retry(op Operation, reason base.Reason) {
	if m != nil {
		m.retries.Add(context.Background(), 1, labels(op, reason))
	}
}

// Throttled records a pause that a node has asked for.
func (m *Metrics) Throttled(pause time.Duration, byQuota bool) {
	if m == nil {
		return
	}
	cause := "load"
	if byQuota {
		cause = "quota"
	}
	m.throttled.Add(context.Background(), pause.Seconds(), metric.WithAttributes(attribute.String("cause", cause)))
}

// Detours records how many nodes have one. It counts under its lock, so that the last call has the last word.
func (m *Metrics) Detours(count func() int) {
	if m == nil {
		return
	}
	m.mu.Lock()
	change := count() - m.detoured
	m.detoured += change
	m.mu.Unlock()
	m.detours.Add(context.Background(), int64(change))
}

// labels bounds the reasons: a newer node may send any.
func labels(op Operation, reason base.Reason) metric.AddOption {
	if !slices.ContainsFunc(base.Sentinels(), func(s *base.Sentinel) bool { return s.Reason == reason }) {
		reason = "other"
	}
	return metric.WithAttributes(
		attribute.String("operation", operations[op]), attribute.String("reason", string(reason)))
}
