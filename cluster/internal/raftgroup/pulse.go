package raftgroup

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// pulse is when a group's two goroutines that do its work were last seen to go
// on: raft's main loop, and the one that applies. Neither needs a quorum for it.
type pulse struct {
	// Loop is when the main loop last answered, apply when the state machine last
	// had all it was given or got further; not set before the first look.
	Loop, apply Moment
	probing     atomic.Bool   // one probe at a time; it waits as long as the loop hangs
	applied     atomic.Uint64 // at the last look
}

// pulseInterval is how often a group is looked at, if Options.CheckInterval is
// not longer; maxPulseInterval is far below liveLimit.
const (
	pulseInterval    = 2 * time.Second
	maxPulseInterval = LiveLimit / 4
)

// pulsePace is how often a group is looked at.
func pulsePace(check time.Duration) time.Duration {
	return min(max(pulseInterval, check), maxPulseInterval)
}

// watchPulse looks at the group until it is closed.
func (g *Group) watchPulse() {
	g.FeelPulse()
	for range Ticks(g.Ctx, pulsePace(g.opts.CheckInterval)) {
		g.FeelPulse()
	}
}

// FeelPulse checks once that the group makes progress.
func (g *Group) FeelPulse() {
	now := time.Now()
	given := g.Log.NewestCommandAtOrBelow(g.Raft.AppliedIndex())
	_, looked := g.Pulse.apply.Age(now)
	if has := g.applied(); has >= given || has != g.Pulse.applied.Load() || !looked {
		g.Pulse.applied.Store(has)
		g.Pulse.apply.Set(now)
	}
	g.Pulse.Loop.SetFirst(now)
	if g.Guard.HighestTerm() == 0 {
		g.Pulse.Loop.Set(now) // raft would take the probe for a leader's first word
		return
	}
	if !g.Pulse.probing.CompareAndSwap(false, true) {
		return
	}
	g.Spawn(func() {
		defer g.Pulse.probing.Store(false)
		if g.Wire.Probe(g.Ctx) == nil {
			g.Pulse.Loop.Set(time.Now())
		}
	})
}

// Hangs says what of the group has not gone on for longer than limit, empty if
// nothing.
func (g *Group) Hangs(now time.Time, limit time.Duration) string {
	if g.Raft == nil || g.Raft.State() == raft.Shutdown {
		return ""
	}
	return g.Pulse.hangs(now, limit)
}

func (p *pulse) hangs(now time.Time, limit time.Duration) string {
	for _, part := range []struct {
		name string
		at   *Moment
	}{{"raft's main loop", &p.Loop}, {"the state machine", &p.apply}} {
		if age, looked := part.at.Age(now); looked && age > limit {
			return fmt.Sprintf("%s has not gone on for %s", part.name, age.Round(time.Second))
		}
	}
	return ""
}

// LiveLimit is how old the oldest fsync in flight may be before the node counts
// as hung.
const LiveLimit = 30 * time.Second
