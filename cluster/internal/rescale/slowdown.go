package rescale

import (
	"slices"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
)

const (
	mostHalvings = 4
	// After patientSteps, the writes are not what holds the nodes up, and the merge goes on.
	patientSteps = 7
)

// Slowdown decides how far a merge slows the writers of its shards. Under full load, replicas lag and have much to
// flush, so they could not finish a freeze in time. The driver keeps one for each operation.
type Slowdown struct {
	// Interval is the least time between two steps, in which the last one takes effect.
	Interval time.Duration
	steps    int
	stepped  time.Time
}

// Halvings is the value for Request.Halvings.
func (s *Slowdown) Halvings() int { return min(s.steps, mostHalvings) }

func (s *Slowdown) step(by int, now time.Time) {
	if steps := min(max(s.steps+by, 0), patientSteps); steps != s.steps && now.Sub(s.stepped) >= s.Interval {
		s.steps, s.stepped = steps, now
	}
}

// Consider takes the replies to the requests of a phase. It changes those that the merge should wait for.
func (s *Slowdown) Consider(phase string, replies []Reply, now time.Time) {
	behind := slices.ContainsFunc(replies, func(r Reply) bool { return r.Behind })
	switch {
	case phase == meta.PhaseThaw:
		s.step(1, now)
	case phase != meta.PhasePrepare && phase != meta.PhaseCheckpoint:
	case !behind || slices.ContainsFunc(replies, func(r Reply) bool { return r.Err != nil || r.Working && !r.Behind }):
		s.step(-1, now) // slower writers would not end this wait
	case s.steps < patientSteps:
		s.step(1, now)
		for i := range replies {
			replies[i].Working = replies[i].Behind
		}
	}
}
