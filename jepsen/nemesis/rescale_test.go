//go:build linux

package nemesis

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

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

func TestFaultsGoOnWhileAnOperationRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for lasts, want := range map[int]int{0: 0, 2: 2, 100: furtherRounds} {
			w, faults := newWorld(t)
			faults = append(faults, &pretend{w: w, name: "split", kind: KindRescale})
			s, err := NewScheduler(NewEnv(&host.Fleet{}, 1), faults, Options{Composed: -1})
			must(t, err)
			operation := &fault{kind: KindRescale, inject: func(context.Context, *rand.Rand) (*Injection, error) {
				return &Injection{Heal: func(context.Context) error { return nil },
					busy: func() bool { lasts--; return lasts >= 0 }}, nil
			}}
			s.step(t.Context(), 0, step{draws: []draw{{fault: operation}}, healOrder: []int{0}})
			further := s.Records()[1:]
			if counts := Count(further); len(further) != want || counts["d"]+counts[KindRescale]+len(w.inForce) > 0 {
				t.Errorf("want %d rounds, got %v", want, further)
			}
		}
	})
}

func TestEachOperationOfAChangeHasItsOwnLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow, stuck = operationLimit - time.Second, operationLimit + time.Second
		for _, lasts := range [][]time.Duration{{slow, slow, slow}, {stuck}, {slow, stuck}} {
			o := &operator{Env: NewEnv(&host.Fleet{}, 1)}
			o.ctx, o.giveUp = context.WithCancel(t.Context())
			err := o.undisturbed(func(*operator) error {
				for _, d := range lasts {
					if pauseFor(o.ctx, d); o.ctx.Err() != nil {
						return o.ctx.Err()
					}
					o.renewLimit()
				}
				return nil
			})
			o.giveUp()
			if (err != nil) != slices.Contains(lasts, stuck) ||
				err != nil && !strings.Contains(err.Error(), "after 2m0s without a fault") {
				t.Errorf("operations of %v: %v", lasts, err)
			}
		}
	})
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
