package proposer

import (
	"time"

	"github.com/keelstate/keelstate/internal/net/distance"
)

// pace decides when a shard's next entry is worth its cost, which is much the
// same for one request as for hundreds: an fsync on every replica and the
// wake-ups on the way. The rule is Nagle's (RFC 896): what arrives while nothing
// is in flight goes at once; what arrives beside an entry in flight is gathered
// until it is worth as much as that. Clients that wait for their answers come
// back together when an entry lands: then the next entry waits for them a
// little, in proportion to what an entry takes.
//
// The time that an entry spends on the network is no cost to anybody. So with far
// followers, the next entry goes after the rest of that time at the latest.
//
// It is a value under its owner's lock.
type pace struct {
	entries  int           // in flight
	requests int           // in the entries in flight
	expected int           // requests that landed last and those queued then
	commit   time.Duration // moving average of an entry's time in flight
	// roundTrip is the network's part of that.
	roundTrip time.Duration
	departed  time.Time // the newest entry
}

// gap is the longest time between two entries while requests are queued, or 0 for no bound.
func (p *pace) gap() time.Duration { return distance.Gap(p.roundTrip, p.commit) }

// untilDue is the rest of the gap.
func (p *pace) untilDue() time.Duration { return time.Until(p.departed.Add(p.gap())) }

func (p *pace) full() bool {
	return p.entries >= maxEntriesFar || p.entries >= maxEntriesInFlight && p.gap() == 0
}

// ready says whether a queue of requests, and their bytes, should depart.
func (p *pace) ready(queued, bytes int) bool {
	return queued > 0 && !p.full() &&
		(queued >= p.enough() || bytes >= worthwhileBytes || p.gap() > 0 && p.untilDue() <= 0)
}

// enough is how many requests are worth an entry now.
func (p *pace) enough() int { return max(p.requests, 1) }

// linger is how long the first entry of a burst waits until as many requests are
// queued as are expected.
func (p *pace) linger(queued int) time.Duration {
	if p.entries > 0 || queued >= p.expected {
		return 0
	}
	return min(p.commit/8, maxLinger)
}

func (p *pace) depart(requests int) {
	p.departed = time.Now()
	p.entries++
	p.requests += requests
}

// land takes back what depart counted, when so many requests are queued; took is
// 0 for an entry that was never proposed.
func (p *pace) land(requests, queued int, took time.Duration) {
	p.entries--
	p.requests -= requests
	p.expected = requests + queued
	if took > 0 {
		p.commit += (took - p.commit) / 8
	}
}
