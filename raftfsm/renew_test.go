package raftfsm_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

func TestRenewKeepsTheDataAndEndsSessionsFencesAndFreezes(t *testing.T) {
	for name, stop := range map[string][]byte{
		"fence":  raftfsm.AppendFence(nil, raftfsm.Fence{Operation: 3, Checkpoint: 1}),
		"freeze": raftfsm.AppendFreeze(nil, 9),
	} {
		r := newReplica(t, raftfsm.Options{})
		r.ok(r.command(r.encode(inSession(5, 1, put("k", "old")))))
		r.ok(r.command(stop))
		renew := raftfsm.AppendRenew(nil, raftfsm.Renew{Incarnation: 4, Epoch: 7, Revision: 20})
		r.ok(r.command(renew))
		r.restart(name == "fence")
		if h := r.m.Header(); h.Sessions != 0 || h.Fence != 0 || h.Frozen != 0 || h.Forgotten != 20 || r.value("k") != "old" {
			t.Fatalf("%s: %+v", name, h)
		}
		if res := r.write(request(put("k", "late"))); !errors.Is(res.Failure(), base.ErrIncarnation) {
			t.Fatalf("%s: a write of the former incarnation: %v", name, res.Err)
		}
		q := inSession(6, 1, put("k", "new"))
		q.Incarnation, q.Epoch, r.rev = 4, 7, 20
		r.ok(r.command(r.encode(q)))
		r.ok(r.command(renew)) // proposed twice
		if h := r.m.Header(); h.Sessions != 1 || r.value("k") != "new" {
			t.Fatalf("%s: after the same entry again: %+v", name, h)
		}
	}
}

func TestForecastAgreesWithTheMachine(t *testing.T) {
	splits := 0
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 1))
		r := newReplica(t, raftfsm.Options{})
		for range 30 {
			h, small := r.m.Header(), 1+random.Uint64N(4)
			r.command([][]byte{
				raftfsm.AppendSplit(nil, raftfsm.Split{Epoch: h.Epoch + base.Epoch(small/2), At: keygroup.Group(random.IntN(groups)), Child: 9}),
				raftfsm.AppendFreeze(nil, small), raftfsm.AppendThaw(nil, small),
				raftfsm.AppendFence(nil, raftfsm.Fence{Operation: small, Checkpoint: 1}),
				raftfsm.AppendRenew(nil, raftfsm.Renew{Incarnation: h.Incarnation + base.Incarnation(small%2), Epoch: h.Epoch + 1}),
				raftfsm.AppendTick(nil, 5),
			}[random.IntN(6)])
		}
		forecast := raftfsm.NewForecast(&raftfsm.Header{})
		for _, e := range r.log {
			change, err := forecast.Step(e.Command)
			if r.must(err); change != nil {
				splits++
			}
		}
		got, want := forecast.Header(), r.m.Header()
		if got.Range != want.Range || got.Epoch != want.Epoch || got.Incarnation != want.Incarnation || got.Frozen != want.Frozen || got.Fence != want.Fence {
			t.Fatalf("seed %d: the forecast is %+v, the machine %+v", seed, got, want)
		}
	}
	if splits == 0 {
		t.Fatal("no split took effect")
	}
}
