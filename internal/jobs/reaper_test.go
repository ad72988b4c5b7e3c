package jobs

import (
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
)

func TestPointsExpireAWeekAfterTheirJobHasStopped(t *testing.T) {
	k := newKit(t)
	points := []*Point{point("new", 2), point("old", 1)}
	k.after(0, "", job(1, true, points...))
	k.after(30*day, "", job(1, true, points...))
	k.after(time.Second, "", job(1, false, points...))
	k.after(6*day, "", job(1, false, points...))

	t.Log("a job that runs again starts the week anew")
	k.after(time.Second, "", job(1, true, points...))
	if left := k.view().IdlePoints(); len(left) != 0 {
		t.Errorf("%+v", left)
	}
	k.after(time.Second, "", job(1, false, points...))
	k.after(6*day, "", job(1, false, points...))

	t.Log("the next leader continues the count, without the time in which there was none")
	k.reaper = reaper{}
	k.after(30*day, "", job(1, false, points...))
	k.after(day-time.Second, "", job(1, false, points...))
	k.after(time.Second, "new old", job(1, false, points...))
}

func TestANewIncarnationStartsTheWeekAnew(t *testing.T) {
	k := newKit(t)
	k.apply(meta.SetIdlePointsTxn(k.view(), []meta.IdlePoint{{Point: "p", Incarnation: 9, IdleMs: 1 << 40}}))
	k.after(0, "", job(1, false, point("p", 1)))
	k.after(7*day, "p", job(1, false, point("p", 1)))
}

func TestAnEmptyRestartUnderTheSameIDLeavesTheRescueForAWeek(t *testing.T) {
	k := newKit(t)
	j := job(1, true, point("b", 3, startedEmpty), point("a", 2, startedEmpty), point("rescue", 1, beforeRestore))
	k.after(0, "", j)
	k.after(6*day, "", j)
	k.after(day, "rescue", j)
}

func TestASuccessorRetiresThePointsOfItsPredecessor(t *testing.T) {
	from := afterJob(1)
	old := func(running bool) *Job { return job(1, running, point("a2", 20), point("a1", 10)) }
	two := []*Point{point("b2", 40, from), point("b1", 30, from)}
	keepsOne := func(p *Point) { p.record.Keep = 1 }
	for name, c := range map[string]struct {
		want string
		jobs []*Job
	}{
		"with two of its own":        {"a1 a2", []*Job{old(false), job(2, true, two...)}},
		"with the one that it keeps": {"a1 a2", []*Job{old(false), job(2, true, point("b", 30, from, keepsOne))}},
		"under the same id": {"a", []*Job{
			job(1, true, point("b2", 40), point("b1", 30), point("a", 20, beforeRestore))}},
		"not while that runs":        {"", []*Job{old(true), job(2, true, two...)}},
		"not after it has stopped":   {"", []*Job{old(false), job(2, false, two...)}},
		"not by its starting point":  {"", []*Job{old(false), job(2, true, two[0], point("b", 30, from, copied))}},
		"not by an incomplete point": {"", []*Job{old(false), job(2, true, two[0], point("b", 30, from, incomplete))}},
		"not by restored points": {"", []*Job{old(false),
			job(2, true, point("b2", 40, from, beforeRestore), point("b1", 30, from, beforeRestore))}},
		"not those of a sibling":    {"", []*Job{job(3, false, point("c", 20, from)), job(2, true, two...)}},
		"not those of another line": {"", []*Job{job(1, false, point("a", 20, startedEmpty)), job(2, true, two...)}},
		"not those that are newer": {"a1",
			[]*Job{job(1, false, point("a2", 35), point("a1", 10)), job(2, true, two...)}},
	} {
		t.Run(name, func(t *testing.T) { newKit(t).after(0, c.want, c.jobs...) })
	}
}

func TestPinsWithoutARecordGoAfterAGrace(t *testing.T) {
	k, j := newKit(t), job(1, true, point("whole", 1))
	j.part.Pins["whole"], j.part.Pins["unfinished"] = markPart{}, markPart{}
	k.after(0, "", j)
	k.after(orphanGrace-time.Second, "", j)
	k.after(time.Second, "unfinished", j)
}
