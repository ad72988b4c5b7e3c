package rescale

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keelstate/keelstate/broadcast/meta"
)

func TestAMergeSlowsItsWritersOnlyWhileThatHelps(t *testing.T) {
	s, now := &Slowdown{Interval: time.Second}, time.Unix(1e9, 0)
	after := func(d time.Duration, phase string, want int, waits bool, replies ...Reply) string {
		t.Helper()
		now, replies = now.Add(d), slices.Clone(replies)
		s.Consider(phase, replies, now)
		why := unfinished(replies)
		if s.Halvings() != want || why != "" != waits {
			t.Fatalf("in phase %s: %d halvings, want %d; it waits for %q", phase, s.Halvings(), want, why)
		}
		return why
	}
	const prepare, second = meta.PhasePrepare, time.Second
	ready, behind, building := Reply{}, Reply{From: "n2", Behind: true}, Reply{Working: true}

	after(second, prepare, 0, true, building, behind)
	if why := after(second, prepare, 1, true, ready, behind); !strings.Contains(why, "n2 is catching up") {
		t.Errorf("it says %q", why)
	}
	after(second/10, prepare, 1, true, ready, behind)
	after(second, prepare, 2, true, ready, behind)
	after(second, prepare, 1, true, Reply{Err: errors.New("down")}, behind)
	after(second, meta.PhaseFreeze, 1, false, ready)
	after(second, meta.PhaseThaw, 2, false, ready)
	for step := 3; step <= patientSteps; step++ {
		after(second, prepare, min(step, mostHalvings), true, ready, behind)
	}
	after(second, prepare, mostHalvings, false, ready, behind) // a slow disk does not stop it for ever
	after(second, prepare, mostHalvings, true, Reply{Working: true, Behind: true})
}
