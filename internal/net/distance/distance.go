// Package distance tells the time that a call spends on the network from the time that it waits for
// processors and disks. Calls that are slow because of load gain from being gathered. Calls that are
// slow because the peer is far do not, and should overlap.
//
// It must not know what the calls are.
//
// Concurrency: a Meter is safe for use by many goroutines.
package distance

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// near is the round trip below which overlapping gains less than a timer costs.
	near = 2 * time.Millisecond
	// overlap is how many calls share a round trip, so one waits a sixteenth of it on average.
	overlap = 8
	// window is how long the shortest call counts, at least. Within it, some call finds both ends idle.
	window = 5 * time.Second
)

// Meter finds the round trip as the shortest recent call. The zero value is ready for use.
type Meter struct {
	roundTrip atomic.Int64

	mu       sync.Mutex
	since    time.Time
	shortest time.Duration // since then
}

// Observe notes how long a successful call took.
func (m *Meter) Observe(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.RoundTrip()
	switch now := time.Now(); {
	case m.since.IsZero():
		known, m.shortest, m.since = took, took, now
	case now.Sub(m.since) >= window:
		known, m.shortest, m.since = m.shortest, took, now
	}
	m.shortest = min(m.shortest, took)
	m.roundTrip.Store(int64(min(known, took)))
}

// RoundTrip is 0 before the first call.
func (m *Meter) RoundTrip() time.Duration { return time.Duration(m.roundTrip.Load()) }

// Gap returns how long after one call the next should start without waiting for its answer, or 0 if
// it should wait. took is the usual time of a call. Its part beyond the round trip is load, so the
// gap grows with load as it would between near peers.
func Gap(roundTrip, took time.Duration) time.Duration {
	if roundTrip < near {
		return 0
	}
	return max(roundTrip/overlap, took-roundTrip)
}
