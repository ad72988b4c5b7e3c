package proposer

import (
	"math"
	"time"
)

const (
	// rateMemory is about how far back a shard's rate is averaged. Flink writes in bursts, at its checkpoints.
	rateMemory = 10 * time.Second
	// leastRate, in bytes a second, is no burden to a node, so it is never slowed.
	leastRate = 256 << 10
)

// brake holds a shard's entries to a part of their usual rate for a while. It is a value under its owner's lock.
type brake struct {
	halvings int
	until    time.Time
	// usual is the bytes a second at the time measured. It does not change while the brake is on.
	usual    float64
	measured time.Time
	// paid is when the entries so far are within the rate.
	paid time.Time
}

// wait is how long the next entry has to stay.
func (b *brake) wait() time.Duration {
	if b.halvings == 0 {
		return 0
	}
	return min(time.Until(b.paid), time.Until(b.until))
}

func (b *brake) depart(bytes int) {
	now := time.Now()
	if b.halvings > 0 && now.Before(b.until) {
		rate := max(math.Ldexp(b.usual, -b.halvings), leastRate)
		if b.paid.Before(now.Add(-rateMemory / 100)) { // a timer that was late does not lower the rate
			b.paid = now
		}
		b.paid = b.paid.Add(time.Duration(float64(bytes) / rate * float64(time.Second)))
	} else {
		b.usual = b.usual*math.Exp(-float64(now.Sub(b.measured))/float64(rateMemory)) +
			float64(bytes)/rateMemory.Seconds()
	}
	b.measured = now
}

// Slow halves the rate of writes so many times, for the lease or until the next call.
func (p *Proposer) Slow(halvings int, lease time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.brake.halvings, p.mu.brake.until = halvings, time.Now().Add(lease)
	p.mu.wake.Broadcast()
}

// brakeLocked waits until the brake lets the next entry go.
func (p *Proposer) brakeLocked() {
	for wait := p.mu.brake.wait(); wait > 0 && !p.mu.closed; wait = p.mu.brake.wait() {
		p.mu.wakeAt = maxQueuedRequests
		timer := p.wakeAfter(wait)
		p.mu.wake.Wait()
		timer.Stop()
	}
}
