package main

import (
	"slices"
	"strings"

	pb "github.com/keelstate/keelstate/api/keelstatepb"
)

func rollbackScenarios() []scenario {
	return slices.Concat(
		bothWays("I1 I3", "a rollback after a write is reported once", func(t *trial) {
			t.open()
			t.want(t.add(low, "a"), "ok")
			t.Change(false, t.rollBackLocked)
			t.wantReport("a")
		}),
		bothWays("I1 I2 I3", "a rollback after a read is reported, although the nodes lag", func(t *trial) {
			t.open()
			t.wantList(low)
			t.Change(true, func() {
				t.Lagging = t.TopologyLocked()
				t.rollBackLocked()
			})
			t.wantReport()
		}),
		bothWays("I1", "a read after a rollback does not hide it", func(t *trial) {
			t.open()
			t.wantList(low)
			t.Change(false, t.rollBackLocked)
			t.wantList(low)
			t.wantReport()
		}),
		bothWays("I2 I3", "a client that has seen no state is told nothing", func(t *trial) {
			t.open()
			t.Change(false, t.rollBackLocked)
			t.want(t.add(low, "a"), "ok")
		}),
		bothWays("I2", "an open write is not repeated in the next incarnation", func(t *trial) {
			t.With(func() { t.Incarnation = 3 })
			t.open()
			t.SetScript(func(int, *pb.WriteRequest) deed {
				t.Change(false, func() { t.rollBackLocked(); t.Script = nil })
				return requestLost
			})
			t.want(t.add(low, "a"), "error rolled_back unknown", "error session_ended unknown")
			for _, a := range t.attempts("a") {
				t.check(a.Route || a.Incarnation == 3, "an attempt has incarnation %d", a.Incarnation)
			}
			t.wantApplied()
		}),
		[]scenario{{"I4", "a watermark does not pass a rollback", "watermarks", func(t *trial) {
			t.open()
			t.wantList(low)
			t.Change(false, t.rollBackLocked)
			t.want(t.ask("watermark 1000"), "error rolled_back")
			t.wantApplied()
		}}},
	)
}

func (t *trial) rollBackLocked() {
	t.Incarnation++
	t.endSessionsLocked()
}

// wantReport requires that a write reports the rollback, and that only the next one applies. A write before
// them may find just that the session has ended. The news may overtake a write, and leave its outcome unknown.
func (t *trial) wantReport(before ...string) {
	const ended, report = "error session_ended not_applied", "error rolled_back"
	answer := t.add(low, "refused")
	if t.want(answer, ended, report); strings.HasPrefix(answer, ended) {
		t.want(t.add(low, "refused"), report)
	}
	t.want(t.add(low, "next"), "ok")
	t.wantApplied(append(before, "next")...)
}
