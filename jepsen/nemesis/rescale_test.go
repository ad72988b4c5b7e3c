//go:build linux

package nemesis

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/keelstate/keelstate/jepsen/host"
)

func TestARescaleSurroundsTheOtherFaultsOfItsStep(t *testing.T) {
	w, faults := newWorld(t)
	s, err := NewScheduler(nil, append(faults, &pretend{w: w, name: "split", kind: KindRescale}), Options{Seed: 1})
	must(t, err)
	met := map[string]int{}
	for n := range 500 {
		p := s.plan(n)
		i := slices.IndexFunc(p.draws, func(d draw) bool { return d.fault.Kind() == KindRescale })
		if i < 0 {
			continue
		}
		if i != 0 || p.healOrder[len(p.draws)-1] != 0 || len(p.draws) > 3 {
			t.Fatalf("step %d: it is injected at %d, and the heals are %v", n, i, p.healOrder)
		}
		for _, d := range p.draws {
			met[d.fault.Name()]++
		}
	}
	if met["split"] < 200 || met["split"] > 300 || met["b"] < 50 || met["lonely"] > 0 {
		t.Errorf("it has met %v", met)
	}
}

func TestEachOnceInjectsTheFaultsInOrderAndEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, faults := newWorld(t)
		s, err := NewScheduler(NewEnv(&host.Fleet{}, 1), faults, Options{EachOnce: true, Composed: 1})
		must(t, err)
		must(t, s.Run(t.Context()))
		same := func(r Record, f Fault) bool { return r.Name == f.Name() }
		if w.most != 1 || !slices.EqualFunc(s.Records(), faults, same) {
			t.Errorf("%d at once in %v", w.most, s.Records())
		}
	})
}

func TestRescalingIsOptionalAndNamesWhatNeedsMoreNodes(t *testing.T) {
	env := NewEnv(fakeFleet(t, host.Options{Net: host.NetLoopback, Nodes: 3}), 1)
	for _, env.Rescaling = range []bool{false, true} {
		faults, missing := Catalogue(env)
		_, err := Select(faults, []string{"split", "zone"})
		named := slices.Contains(missing, "move: it needs at least 4 nodes (--nodes)")
		if (err == nil) != env.Rescaling || named != env.Rescaling {
			t.Errorf("with Rescaling %v: %v, and missing are %q", env.Rescaling, err, missing)
		}
	}
}
