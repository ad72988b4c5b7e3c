package quota

import (
	"maps"
	"time"

	"github.com/keelstate/keelstate/internal/base"
)

const (
	// burst is how much unused allowance is saved up.
	burst = time.Second
	// minDelay makes a client return for many writes at once. maxDelay lets it notice a
	// raised limit. Neither exceeds burst, so waiting loses no allowance.
	minDelay = 50 * time.Millisecond
	maxDelay = time.Second
	// A waiter that stays away for waiterLife loses its turn.
	waiterLife = 10 * time.Second
	maxWaiters = 4096
)

// The units of a rate.
const (
	mutations = iota
	bytes
	units
)

// amount has a number for each unit.
type amount [units]uint64

// sender tells apart those who wait: a session at one shard, or else the write's content.
type sender struct {
	session base.SessionID
	shard   base.GroupID
	content uint64
}

// attempt is one arrival of a write, with its number and its predecessor's in the session.
type attempt struct {
	sender
	number, previous uint64
}

// waiter is a sender whose last write was refused.
type waiter struct {
	number  uint64
	refused time.Time
	turn    time.Time
}

// limiter is a token bucket for each unit that may go into debt (QU2). It admits any
// write while there is no debt. Busy senders could keep it in debt whenever another one
// returns, so a refused sender also gets a turn, at which it is admitted in spite of debt.
// Turns follow each other at the rate, which bounds the debt. They are not charged in
// advance, so a sender that gives up costs nothing.
type limiter struct {
	rate amount
	// paid is when the debt ends, and queued when the last turn does.
	paid    [units]time.Time
	queued  time.Time
	waiters map[sender]waiter
}

// setRate forgets debt and turns if the rate changes.
func (l *limiter) setRate(rate amount) {
	if l.rate != rate {
		*l = limiter{rate: rate, waiters: map[sender]waiter{}}
	}
}

// price is how long the rate takes to earn a cost.
func (l *limiter) price(cost amount, unit int) time.Duration {
	if l.rate[unit] == 0 {
		return 0
	}
	return time.Duration(float64(cost[unit]) / float64(l.rate[unit]) * float64(time.Second))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// delay is 0 if the write may go now, and otherwise how long its sender should wait.
func (l *limiter) delay(now time.Time, a attempt, cost amount) time.Duration {
	free := later(l.paid[mutations], l.paid[bytes])
	w, waits := l.waiters[a.sender]
	switch {
	case waits && a.previous != 0 && a.previous >= w.number && now.Sub(w.refused) < maxDelay:
		// The shard would refuse it for its order, after it was replicated.
	case !free.After(now), waits && !w.turn.After(now):
		return 0
	case waits:
		l.waiters[a.sender] = waiter{a.number, now, w.turn}
	default:
		w = waiter{a.number, now, later(free, l.queued)}
		if len(l.waiters) < maxWaiters {
			l.waiters[a.sender] = w
			l.queued = w.turn.Add(max(l.price(cost, mutations), l.price(cost, bytes)))
		}
	}
	return min(max(min(free.Sub(now), w.turn.Sub(now)), minDelay), maxDelay)
}

func (l *limiter) charge(now time.Time, from sender, cost amount) {
	for unit := range l.paid {
		l.paid[unit] = later(l.paid[unit], now.Add(-burst)).Add(l.price(cost, unit))
	}
	delete(l.waiters, from)
	if len(l.waiters) == 0 {
		l.queued = time.Time{}
	}
}

func (l *limiter) refund(cost amount) {
	for unit := range l.paid {
		l.paid[unit] = l.paid[unit].Add(-l.price(cost, unit))
	}
}

func (l *limiter) forgetAbsent(now time.Time) {
	maps.DeleteFunc(l.waiters, func(_ sender, w waiter) bool { return now.Sub(w.refused) > waiterLife })
}
