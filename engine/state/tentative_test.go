package state_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
)

func (t target) unchanged(readSet []byte) error {
	p := t.precondition(state.PreUnchanged)
	p.Bytes = readSet
	return t.e.l.Check(t.e.store, t.d, p)
}

func collectionChange(random *rand.Rand, t target) *state.Mutation {
	b, count := []byte{byte(random.IntN(8))}, t.mutation(state.OpListDropFirst+state.Op(random.IntN(2)))
	count.Value = state.CountValue(random.Uint32N(5))
	switch n := random.IntN(12); {
	case n == 0:
		return t.mutation(state.OpClear)
	case t.d.Kind == state.KindMap && n < 4:
		return t.entries(state.OpMapRemove, state.Entry{UserKey: b})
	case t.d.Kind == state.KindMap:
		return t.entries(state.OpMapPut, state.Entry{UserKey: b, Value: []byte{byte(n)}})
	case n < 4:
		return count
	}
	return t.elements(state.OpListAdd, b, []byte{9})
}

func TestTentativeAnswerIsRightWhileItsReadSetHolds(t *testing.T) {
	e, random := newEnv(t, 8, listState, mapState), rand.New(rand.NewPCG(1, 2))
	content := func(a state.Answer) string {
		for i := range a.Entries {
			a.Entries[i].Version = 0
		}
		return fmt.Sprint(a.Elements, a.Entries, a.Next == nil)
	}
	outcomes := map[bool]int{}
	for i := range 3000 {
		at := e.at([]*state.Declaration{listState, mapState}[i%2], "k")
		q, own := at.query(state.QueryRange), &state.Tentative{}
		for range random.IntN(4) {
			own.Mutations = append(own.Mutations, *collectionChange(random, at))
		}
		q.Limit, q.Reverse, q.Tentative = random.IntN(3), random.IntN(2) == 0, own
		a := e.read(at.d, q)
		if err := at.unchanged(a.ReadSet); err != nil {
			t.Fatal(err)
		}
		e.do(at.d, collectionChange(random, at))
		holds := at.unchanged(a.ReadSet) == nil
		for _, m := range own.Mutations {
			e.do(at.d, &m)
		}
		q.Tentative = nil
		if outcomes[holds]++; holds && content(a) != content(e.read(at.d, q)) {
			t.Fatalf("step %d: it was %s, and is %s", i, content(a), content(e.read(at.d, q)))
		}
	}
	if min(outcomes[true], outcomes[false]) < 300 {
		t.Errorf("held and failed: %v", outcomes)
	}
}

func TestTentativeMutationsAreOfTheQuerysStateAndKey(t *testing.T) {
	e := newEnv(t, 1, valueState, listState)
	for _, other := range []target{e.at(valueState, "other"), e.at(listState, "k")} {
		q := e.at(valueState, "k").query(state.QueryGet)
		q.Tentative = &state.Tentative{Mutations: []state.Mutation{*other.mutation(state.OpClear)}}
		if _, err := e.l.Read(e.store, valueState, q); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("got %v", err)
		}
	}
}

func sampleReadSet(t testing.TB) (target, []byte) {
	at := newEnv(t, 8, listState).at(listState, "k")
	at.add([]byte("a"), []byte("b"), []byte("c"))
	q := at.query(state.QueryPage)
	q.Limit, q.Tentative = 1, &state.Tentative{}
	return at, at.e.read(listState, q).ReadSet
}

func TestGoldenReadSet(t *testing.T) {
	_, b := sampleReadSet(t)
	golden(t, "read-set.txt", fmt.Appendf(nil, "%x\n", b))
}

// Any other error would stop the replica.
func FuzzReadSet(f *testing.F) {
	at, sample := sampleReadSet(f)
	for n := range sample {
		f.Add(sample[:n+1])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		err := at.unchanged(b)
		if err != nil && !errors.Is(err, base.ErrInvalid) && !errors.Is(err, base.ErrPrecondition) {
			t.Error(err)
		}
	})
}
