package raftgroup

import (
	"testing"
	"time"
)

func TestTimestampsLeadAClockThatIsBehind(t *testing.T) {
	c := newLeaderClock((&manualClock{}).now, 1000)
	for _, step := range []struct {
		what         string
		quorum, want uint64
		wall         int64
	}{
		{what: "without a quorum's time the node's own counts", wall: 90_000, want: 90_000},
		{what: "a clock that is level needs no lead", quorum: 60_000, wall: 60_000},
		{what: "the quorum's readings were old", wall: 60_900, want: 60_900},
		{what: "the node's clock is far ahead", wall: 90_000},
		{what: "the clock is catching up", quorum: 70_000, wall: 5, want: 70_000},
	} {
		if step.quorum != 0 {
			c.Steer(step.quorum)
		}
		if got := c.LeadMs(time.UnixMilli(step.wall)); got != step.want {
			t.Errorf("%s: %d, want %d", step.what, got, step.want)
		}
	}
}

const yearMs = 365 * 24 * 3600 * 1000

func TestValuesDoNotOutliveAQuorumThatWasFarAhead(t *testing.T) {
	m := &manualClock{}
	c := newLeaderClock(m.now, 1000)
	c.Steer(1000)
	c.Steer(31_000)
	if got := c.TimestampMs(time.UnixMilli(31_000), 5000); got != 31_000 {
		t.Errorf("a little behind: %d", got)
	}
	c.Steer(yearMs)
	timestamp := c.TimestampMs(time.UnixMilli(yearMs), 5000)
	if m.t += 5*time.Second - time.Millisecond; c.NowMs() >= timestamp+5000 {
		t.Errorf("the value with timestamp %d has expired early, at %d", timestamp, c.NowMs())
	}
	c.Steer(6000)
	if m.t += time.Second; c.NowMs() < timestamp+5000 {
		t.Errorf("the value with timestamp %d is alive at %d", timestamp, c.NowMs())
	}
}

func TestClockFarAheadKeepsNormalSpeed(t *testing.T) {
	m := &manualClock{}
	c := newLeaderClock(m.now, yearMs+1000)
	c.Steer(1000)
	if m.t += 4 * time.Second; c.NowMs() != yearMs+5000 || c.Ahead() != yearMs*time.Millisecond {
		t.Errorf("at %d, %v ahead", c.NowMs(), c.Ahead())
	}
}
