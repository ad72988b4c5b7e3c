package raftfsm_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// appending is a request of session 1 that appends its number to a list in each group.
func appending(seq, prev, floor uint64, gs ...keygroup.Group) *raftfsm.Request {
	q := request()
	q.Session, q.Seq, q.Prev, q.Floor = 1, seq, prev, floor
	for _, g := range gs {
		q.Mutations = append(q.Mutations, raftfsm.Mutation{Ordinal: uint32(g), Mutation: listAdd(keyOfGroup(g), fmt.Sprint(seq))})
	}
	return q
}

func (r *replica) answers(q *raftfsm.Request, want error, replayed bool) raftfsm.Result {
	r.t.Helper()
	res := r.inEpoch(q)
	if !errors.Is(res.Failure(), want) || res.Replayed != replayed {
		r.t.Fatalf("number %d: %v, replayed %t; want %v, %t", q.Seq, res.Failure(), res.Replayed, want, replayed)
	}
	return res
}

func (r *replica) wantSessionRows(want int) {
	r.t.Helper()
	it := r.store.Scan(engine.MetaFamily, []byte{4}, []byte{5}, engine.ScanOptions{})
	defer it.Close()
	n := 0
	for it.Next() {
		n++
	}
	if n != want {
		r.t.Fatalf("%d session rows, want %d", n, want)
	}
}

func TestMergedSessionKeepsTheOrderOfEachSide(t *testing.T) {
	left := newReplica(t, raftfsm.Options{})
	right := left.splitOff(4)
	right.answers(appending(9, 0, 9, 6), nil, false)
	left.mergeWith(right, nil)
	left.answers(appending(3, 2, 2, 1), base.ErrSessionOrder, false)
	left.answers(appending(2, 0, 2, 1), nil, false)
	left.answers(appending(3, 2, 2, 1), nil, false)
	left.answers(appending(8, 0, 2, 6), base.ErrSessionForgot, false)
	left.answers(appending(9, 3, 2, 6), nil, true)
	left.wantSessionRows(2)
	left.answers(appending(10, 9, 9, 1), nil, false)
	left.wantSessionRows(1)
	left.restart(true)
	left.answers(appending(9, 0, 9, 6), nil, true)
}

func TestFullWindowsOfBothSidesDoNotBlockAMergedSession(t *testing.T) {
	const w = raftfsm.SessionWindow
	left := newReplica(t, raftfsm.Options{})
	right := left.splitOff(4)
	for n := uint64(1); n < w; n++ {
		left.answers(appending(n, 0, 1, 1), nil, false)
		right.answers(appending(w+n, 0, 1, 6), nil, false)
	}
	left.mergeWith(right, nil)
	left.answers(appending(w, w-1, 1, 1), nil, false)
	left.answers(appending(2*w, 0, 1, 6), nil, false)
	left.restart(true)
	left.answers(appending(2*w+1, 0, 1, 6), base.ErrSessionWindow, false)
	left.answers(appending(2*w+1, 0, 2*w, 6), nil, false)
	left.wantSessionRows(1)
}

func TestSessionForgottenOnOneSideIsNotReopenedByAMerge(t *testing.T) {
	left := newReplica(t, raftfsm.Options{})
	left.answers(appending(1, 0, 1, 1), nil, false)
	right := left.splitOff(4)
	right.answers(appending(2, 0, 2, 6), nil, false)
	right.ok(right.command(raftfsm.AppendForget(nil, 5, []base.SessionID{1})))
	left.mergeWith(right, nil)
	left.answers(appending(2, 0, 2, 6), base.ErrSessionStale, false)
}

func TestIdleSessionDoesNotGrowWithSplitsAndMerges(t *testing.T) {
	r := newReplica(t, raftfsm.Options{})
	r.answers(appending(1, 0, 1, 1), nil, false)
	for g := keygroup.Group(1); g < groups; g++ {
		r.mergeWith(r.splitOff(g), nil)
		r.wantSessionRows(2)
	}
	r.ok(r.command(raftfsm.AppendForget(nil, 5, []base.SessionID{1})))
	r.wantSessionRows(0)
}

func TestDividedAtomicRequestLearnsItsOutcome(t *testing.T) {
	applied, refused, unsent := appending(1, 0, 1, 1, 6), appending(2, 1, 1), appending(3, 2, 1, 1, 6)
	applied.Atomic, unsent.Atomic = true, true
	for _, g := range []keygroup.Group{1, 6} { // it has only preconditions
		refused.Preconditions = append(refused.Preconditions, state.Precondition{State: valueID, Kind: state.PrePresent, Group: g, Key: []byte(keyOfGroup(g))})
	}
	left := newReplica(t, raftfsm.Options{})
	left.answers(applied, nil, false)
	left.answers(refused, base.ErrPrecondition, false)
	check := func(r *replica) {
		r.answers(applied, nil, true)
		r.must(r.m.CheckRequest(applied))
		r.answers(refused, base.ErrPrecondition, true)
		if res := r.answers(unsent, base.ErrWrongRange, false); res.Err.Field != base.FieldAtomic {
			t.Fatalf("the refusal is not final: %v", res.Err)
		}
	}
	right := left.splitOff(4)
	check(left)
	check(right)
	right.answers(appending(4, 0, 4, 6), nil, false)
	right.answers(applied, base.ErrSessionForgot, false)
	left.mergeWith(right, nil)
	check(left)
}

// The model is a list per key group. Requests are resent whole or in pieces, answers
// are lost, and old requests return at any time.
func TestSessionsAcrossRandomSplitsAndMerges(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			shards := []*replica{newReplica(t, raftfsm.Options{})}
			var open, closed [groups][]uint64
			var model [groups][]string
			send := func(r *replica) {
				rng, floor := r.m.Header().Range, ^uint64(0)
				for _, numbers := range open[rng.Lo:rng.Hi] {
					floor = slices.Min(append([]uint64{floor}, numbers...))
				}
				var gs []keygroup.Group
				for g := rng.Lo; g < rng.Hi; g++ {
					if slices.Contains(open[g], floor) && rnd.IntN(4) > 0 {
						gs = append(gs, g)
					}
				}
				if len(gs) == 0 {
					return
				}
				res := r.inEpoch(appending(floor, 0, floor, gs...))
				r.must(res.Failure())
				answered := rnd.IntN(2) == 0
				for _, g := range gs {
					model[g] = slices.Compact(append(model[g], fmt.Sprint(floor)))
					if answered {
						open[g], closed[g] = open[g][1:], append(closed[g], floor)
					}
				}
			}
			for step := uint64(1); step < 200; step++ {
				i := rnd.IntN(len(shards))
				r := shards[i]
				rng := r.m.Header().Range
				g := rng.Lo + keygroup.Group(rnd.IntN(rng.Len()))
				switch n := rnd.IntN(12); {
				case n == 0 && g > rng.Lo:
					shards = slices.Insert(shards, i+1, r.splitOff(g))
				case n == 1 && i+1 < len(shards) && r.m.Header().Epoch <= shards[i+1].m.Header().Epoch:
					r.mergeWith(shards[i+1], nil)
					shards = slices.Delete(shards, i+1, i+2)
				case n == 2 && len(closed[g]) > 0:
					r.inEpoch(appending(closed[g][rnd.IntN(len(closed[g]))], 0, 0, g))
				case n < 5:
					for _, g := range rnd.Perm(groups)[:3] {
						open[g] = append(open[g], step)
					}
				default:
					send(r)
				}
				for rng = r.m.Header().Range; !rng.Empty(); rng.Lo++ {
					if got := r.list(keyOfGroup(rng.Lo)); !slices.Equal(got, model[rng.Lo]) {
						t.Fatalf("step %d: group %d has %v, want %v", step, rng.Lo, got, model[rng.Lo])
					}
				}
			}
		})
	}
}
