package raftgroup

import (
	"sync/atomic"
	"time"
)

// Moment is when something last happened, for many goroutines. It keeps the
// monotonic reading of its time, which a number of nanoseconds since 1970 has
// lost: a step of the wall clock makes nothing older or newer.
type Moment struct{ at atomic.Pointer[time.Time] }

// Set records t.
func (m *Moment) Set(t time.Time) { m.at.Store(&t) }

// SetFirst sets the moment if it was never set.
func (m *Moment) SetFirst(t time.Time) { m.at.CompareAndSwap(nil, &t) }

// Clear forgets the moment.
func (m *Moment) Clear() { m.at.Store(nil) }

// Age is how long ago it was at now; false if it never was.
func (m *Moment) Age(now time.Time) (time.Duration, bool) {
	at := m.at.Load()
	if at == nil {
		return 0, false
	}
	return now.Sub(*at), true
}
