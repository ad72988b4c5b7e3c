package sweeper

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keelstate/keelstate/engine"
)

// holding has partitions of 1 MiB.
func holding(partitions, writes uint64) *stateWaste {
	s := &stateWaste{partitions: map[uint64]uint64{}, live: partitions << 20, writes: writes}
	for p := range partitions {
		s.partitions[p] = 1 << 20
	}
	return s
}

func TestWhenAStateIsWorthCompacting(t *testing.T) {
	for name, c := range map[string]struct {
		now        *stateWaste
		storedMiB  uint64
		short, due bool
	}{
		"a quarter has gone":          {holding(75, 2), 100, false, true},
		"a tenth has gone":            {holding(90, 2), 100, false, false},
		"a tenth, on a full disk":     {holding(90, 2), 100, true, true},
		"overwritten by a busy job":   {holding(100, 2), 500, false, false},
		"overwritten by an idle job":  {holding(100, 1), 500, false, true},
		"idle, with the usual excess": {holding(100, 1), 150, true, false},
	} {
		if got := c.now.follow(holding(100, 1), c.storedMiB<<20, c.short); got != c.due {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestACompactionThatFreesNothingIsRepeatedEverLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, compactions := Waste{states: map[engine.FamilyID]*stateWaste{1: holding(1, 0)}}, 0
		end := time.Now().Add(time.Hour)
		for now := range time.Tick(5 * time.Second) {
			before := w.states[1]
			if w.states[1] = holding(1, 0); w.states[1].follow(before, 50<<20, false) {
				w.Compacted(1, 50<<20)
				compactions++
			}
			if now.After(end) {
				break
			}
		}
		if compactions != 8 {
			t.Errorf("%d compactions in an hour", compactions)
		}
	})
}
