package jobs

import (
	"fmt"
	"testing"

	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

func TestTrafficIsForgottenAfterAMinute(t *testing.T) {
	m, from := &New(nil, Options{}).meter, source{1, 7}
	const start = 1000 * minuteMs
	for ms := uint64(start); ms < start+2*minuteMs; ms += 100 {
		m.add(from, traffic{Rows: 10, Throttled: 1}, ms)
	}
	for after, want := range map[uint64]traffic{0: {600, 580, 0}, 30_000: {0, 280, 0}, minuteMs: {}} {
		if got := m.recent(from, start+2*minuteMs+after); got != want {
			t.Errorf("after %d ms: %+v", after, got)
		}
	}
	if m.forget(start + 3*minuteMs); len(m.traffic) != 0 {
		t.Error("the state is still kept")
	}
}

func TestOnlyALongSeriesOfStartsIsARestartLoop(t *testing.T) {
	m := &New(nil, Options{}).meter
	open := func(rest string) []byte {
		return (&branch.Call{Action: branch.Open, Branch: "b",
			Label: fmt.Sprintf("job orders %032x, %s", 1, rest)}).Append(nil)
	}
	for _, c := range []struct {
		minute uint64
		loops  int
	}{{1, 0}, {5, 0}, {9, 0}, {12, 1}, {13, 1}, {19, 0}} {
		m.opened(source{1, 7}, open("operator Count 01, subtask 1/1"), c.minute*minuteMs)
		m.opened(source{1, 8}, open("resume point of checkpoint 1"), c.minute*minuteMs)
		if got := m.restarts(1, c.minute*minuteMs); len(got) != c.loops {
			t.Errorf("at minute %d: %+v", c.minute, got)
		}
	}
	if m.forget(25 * minuteMs); len(m.starts) != 0 {
		t.Error("the series is still kept")
	}
}

func TestAWriteThatIsSentAgainCountsOnce(t *testing.T) {
	first, again := trafficOf(&raftfsm.Result{}, 3), trafficOf(&raftfsm.Result{Replayed: true}, 3)
	if got := first.plus(again); got != (traffic{Rows: 3}) {
		t.Errorf("%+v", got)
	}
}
