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
