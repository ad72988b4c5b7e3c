package raftgroup

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// LeaderClock gives the stamps of one shard's leader (rule W5). It starts at
// the last stamp in the log, advances by the leader's monotonic time, and is
// steered towards the median of a quorum's wall clocks when these agree:
// behind the target it jumps once, at the start of office, and otherwise runs
// at double speed; ahead of it, it runs at half speed, unless it is more than
// FarOff ahead, which would double every TTL for too long. It never stands and
// never goes back. Without agreement it just runs on: TTL may be late, never
// early.
type LeaderClock struct {
	// now is the monotonic clock; it never goes back.
	now func() time.Duration
	// manualMs, if set, is the only thing that moves the stamp.
	manualMs func() uint64

	mu struct {
		sync.Mutex
		at      time.Duration // monotonic time of stamp
		stamp   time.Duration // stamp at that time, since the Unix epoch
		slew    time.Duration // what is still to gain (> 0) or to lose (< 0)
		steered bool          // a target was given in this term of office
	}
}

// newLeaderClock starts at lastMs, the newest stamp applied by the shard.
func newLeaderClock(now func() time.Duration, lastMs uint64) *LeaderClock {
	c := &LeaderClock{now: now}
	c.mu.at = now()
	c.mu.stamp = time.Duration(lastMs) * time.Millisecond
	return c
}

// NowMs is the stamp for an entry proposed now.
func (c *LeaderClock) NowMs() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked()
	return uint64(c.mu.stamp / time.Millisecond)
}

// Observe raises the stamp to at least ms: a stamp that the log already holds.
func (c *LeaderClock) Observe(ms uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked()
	c.mu.stamp = max(c.mu.stamp, time.Duration(ms)*time.Millisecond)
}

// Steer sets the target that the stamps move to.
func (c *LeaderClock) Steer(targetMs uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked()
	diff := time.Duration(targetMs)*time.Millisecond - c.mu.stamp
	if diff > 0 && !c.mu.steered {
		c.mu.stamp += diff
		diff = 0
	}
	c.mu.steered = true
	c.mu.slew = diff
}

// advanceLocked moves the stamp by the time that has passed, faster or slower
// while there is something to slew.
func (c *LeaderClock) advanceLocked() {
	if c.manualMs != nil {
		c.mu.stamp = max(c.mu.stamp, time.Duration(c.manualMs())*time.Millisecond)
		return
	}
	now := c.now()
	passed := now - c.mu.at
	if passed <= 0 {
		return
	}
	c.mu.at = now
	gain := time.Duration(0)
	switch {
	case c.mu.slew > 0: // double speed
		gain = min(passed, c.mu.slew)
	case c.mu.slew < 0 && c.mu.slew >= -FarOff: // half speed
		gain = -min(passed/2, -c.mu.slew)
	}
	c.mu.slew -= gain
	c.mu.stamp += passed + gain
}

// FarOff is the distance from the quorum's clocks beyond which those were, or are, simply wrong.
const FarOff = time.Minute

// Ahead is how far the clock is ahead of the quorum's at their last agreement; negative if behind.
func (c *LeaderClock) Ahead() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked()
	return -c.mu.slew
}

// clockAgreement is how close a quorum's clocks must be to one another before
// their median steers the shard's clock.
const clockAgreement = time.Second

// AgreedClock returns the median of a largest set of at least quorum clocks
// that lie within clockAgreement of each other, and false if there is none.
// The readings are wall clocks in ms of one poll.
func AgreedClock(readings []int64, quorum int) (uint64, bool) {
	r := slices.Clone(readings)
	slices.Sort(r)
	lo, n := 0, 0
	for i := range r {
		j := i
		for j < len(r) && r[j]-r[i] <= clockAgreement.Milliseconds() {
			j++
		}
		if j-i > n {
			lo, n = i, j-i
		}
	}
	if n < quorum || n == 0 {
		return 0, false
	}
	m := r[lo+(n-1)/2]
	if m < 0 {
		return 0, false
	}
	return uint64(m), true
}

// clockPoll is the first poll of a quorum's clocks in a leader's term.
type clockPoll struct {
	Once sync.Once
	Done atomic.Bool
}

// LeadMs returns the latest time that it may really be, or 0 if the clock is not
// behind that. A value with this timestamp does not expire early while the clock
// catches up. The node's own wall clock counts only if no quorum contradicts it.
func (c *LeaderClock) LeadMs(wall time.Time) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceLocked()
	now, latest := c.mu.stamp.Milliseconds(), (c.mu.stamp + max(c.mu.slew, 0)).Milliseconds()
	if own := wall.UnixMilli(); !c.mu.steered || own-latest <= 2*clockAgreement.Milliseconds() {
		latest = max(latest, own)
	}
	if latest == now {
		return 0
	}
	return uint64(latest)
}

// TimestampMs is LeadMs for a value with a time to live. A quorum that is suddenly FarOff
// ahead may be wrong, and its time would then keep the value long after the correction.
// So the value leads only by its TTL, which is what it loses to a clock at double speed.
func (c *LeaderClock) TimestampMs(wall time.Time, ttlMs uint64) uint64 {
	lead := c.LeadMs(wall)
	if c.Ahead() < -FarOff {
		return min(lead, c.NowMs()+ttlMs)
	}
	return lead
}
