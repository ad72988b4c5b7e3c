package replica

import (
	"fmt"
	"testing"
	"time"
)

func TestLongPeriodsSurviveRestarts(t *testing.T) {
	const day, period, periods = 24 * time.Hour, 15 * 24 * time.Hour, 20
	firstTurns := map[time.Time]bool{}
	for replica := range 10 {
		now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
		var turns []time.Time
		for end := now.Add(periods * period); now.Before(end); now = now.Add(day) { // down for a day, up for a week
			s := newSchedule(now)
			for stop := now.Add(7 * day); now.Before(stop); now = now.Add(time.Hour) {
				if s.due(now, uint64(period.Milliseconds()), fmt.Sprint("n", replica)) {
					turns = append(turns, now)
					s.done(now)
				}
			}
		}
		if len(turns) < periods || len(turns) > 2*periods {
			t.Fatalf("%d turns in %d periods", len(turns), periods)
		}
		for i := 1; i < len(turns); i++ {
			if gap := turns[i].Sub(turns[i-1]); gap > period+2*day {
				t.Errorf("%v between two turns", gap)
			}
		}
		firstTurns[turns[0]] = true
	}
	if len(firstTurns) < 5 {
		t.Errorf("ten replicas have %d different turns", len(firstTurns))
	}
}

func TestShortPeriodsCountFromTheLastTurn(t *testing.T) {
	now := time.Now()
	s := newSchedule(now)
	if s.due(now.Add(19*time.Second), 20_000, "n") || !s.due(now.Add(20*time.Second), 20_000, "n") {
		t.Error("the first turn is not after one period")
	}
	if s.done(now.Add(25 * time.Second)); s.due(now.Add(44*time.Second), 20_000, "n") {
		t.Error("the second turn is early")
	}
}
