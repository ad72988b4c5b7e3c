package raftfsm_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// privateCopy opens a checkpoint of the replica's store.
func (r *replica) privateCopy() (engine.Store, string) {
	dir := filepath.Join(r.t.TempDir(), "copy")
	r.must(r.store.Checkpoint(dir))
	store, err := r.driver.Open(dir)
	r.must(err)
	return store, dir
}

// splitOff splits the shard and returns the child.
func (r *replica) splitOff(at keygroup.Group) *replica {
	child := &replica{t: r.t, driver: r.driver, stamp: r.stamp}
	r.opts.OnSplit = func(raftfsm.Split) error {
		child.store, child.dir = r.privateCopy()
		return nil
	}
	r.restart(true)
	h := r.m.Header()
	s := raftfsm.Split{Epoch: h.Epoch + 1, At: at, Child: 100 + base.GroupID(h.Epoch)}
	r.ok(r.command(raftfsm.AppendSplit(nil, s)))
	child.log = slices.Clone(r.log)
	_, err := raftfsm.BecomeChild(child.store, raftfsm.Child{Split: s, Parent: h.Group, Birth: 5, Index: r.m.Header().RangeIndex, Term: 1})
	r.must(errors.Join(err, child.store.Flush(), child.store.Close()))
	child.open()
	r.t.Cleanup(func() { child.must(child.m.Close()) })
	return child
}

// mergeWith absorbs right. If meanwhile is set, it runs after the stores were copied;
// otherwise they are copied at the entry, as after a restart.
func (r *replica) mergeWith(right *replica, meanwhile func()) { r.mergeBy(right, meanwhile, false) }

// mergeBy copies the keys if byKeys is set, as when the engine cannot import the files.
func (r *replica) mergeBy(right *replica, meanwhile func(), byKeys bool) {
	var union *raftfsm.Union
	var merged engine.Store
	var dir string
	unite := func(leftTail, rightTail *raftfsm.Tail) {
		merged, dir = r.privateCopy()
		other, _ := right.privateCopy()
		if byKeys {
			other = struct{ engine.Store }{other}
		}
		var err error
		union, err = raftfsm.Unite(r.t.Context(), raftfsm.Half{Copy: merged, Tail: leftTail}, raftfsm.Half{Copy: other, Tail: rightTail})
		r.must(errors.Join(err, other.Close()))
	}
	r.opts.OnAbsorb = func(a raftfsm.Absorb, seal func(*raftfsm.Union) error) (engine.Store, func(engine.Store), error) {
		if union == nil {
			unite(nil, nil)
		}
		r.store, r.dir = merged, dir
		return merged, nil, errors.Join(union.TakeFrozen(right.store, a.Attempt), seal(union))
	}
	r.restart(true)
	if meanwhile != nil {
		leftTail, rightTail := r.m.Follow(), right.m.Follow()
		meanwhile() // in the tails and in the copies
		unite(leftTail, rightTail)
		meanwhile()
	}
	h := right.m.Header()
	right.ok(right.command(raftfsm.AppendFreeze(nil, h.AppliedIndex)))
	absorb := raftfsm.AppendAbsorb(nil, raftfsm.Absorb{Attempt: h.AppliedIndex, Right: h.Group, Range: h.Range, Epoch: h.Epoch + 1})
	r.ok(r.command(absorb))
	r.ok(r.command(absorb))
}

func (r *replica) inEpoch(q *raftfsm.Request) raftfsm.Result {
	q.Epoch = r.m.Header().Epoch
	return r.write(q)
}

func keyOfGroup(g keygroup.Group) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); groupOf(key) == g {
			return key
		}
	}
}

// RF14, RF15, B36: the halves answer like a shard that was never split.
func TestSplitAndMergeKeepEveryState(t *testing.T) {
	onBothEngines(t, func(t *testing.T, left *replica) {
		const keys = 24
		rnd := rand.New(rand.NewPCG(1, 2))
		whole, right := newReplica(t, raftfsm.Options{}), left
		left.opts.MaxTailBytes = 2000 // a few writes
		left.opts.NewTailFile = func() (raftfsm.TailFile, error) { return os.CreateTemp(t.TempDir(), "tail") }
		owner := func(key string) *replica {
			if left.m.Header().Range.Contains(groupOf(key)) {
				return left
			}
			return right
		}
		work := func() {
			for range 30 {
				key := fmt.Sprint("k", rnd.IntN(keys))
				ms := everyState(key, rnd.IntN(5))
				for i := range ms {
					if rnd.IntN(4) == 0 {
						ms[i] = mut(ms[i].State, state.OpClear, key, func(*state.Mutation) {})
					}
				}
				for _, r := range []*replica{whole, owner(key)} {
					res := r.inEpoch(request(ms...))
					r.must(res.Failure())
				}
			}
		}
		compare := func(when string) {
			for i := range keys {
				for _, d := range testDeclarations() {
					key := fmt.Sprint("k", i)
					got, want := owner(key).read(d.ID, key), whole.read(d.ID, key)
					for j := range min(len(got.Entries), len(want.Entries)) {
						got.Entries[j].Version = want.Entries[j].Version // each shard counts for itself
					}
					if fmt.Sprint(got.Found, string(got.Value), got.Elements, got.Entries) != fmt.Sprint(want.Found, string(want.Value), want.Elements, want.Entries) {
						t.Fatalf("%s, %s of %s is %+v, want %+v", when, d.Name, key, got, want)
					}
				}
			}
		}
		for i, at := range []keygroup.Group{1, groups - 1, 4, 3} {
			work()
			right = left.splitOff(at)
			work()
			compare("after a split")
			left.mergeBy(right, []func(){work, nil}[i%2], i >= 2)
			left.restart(false)
			compare("after a merge")
		}
	})
}

func TestSessionsContinueAndRoutesAreCheckedAcrossASplit(t *testing.T) {
	left := newReplica(t, raftfsm.Options{})
	low, high := keyOfGroup(0), keyOfGroup(7)
	first := left.inEpoch(inSession(1, 1, add(sumID, high, i64(1))))
	right := left.splitOff(4)
	if res := left.write(request(put(low, "x"))); !errors.Is(res.Failure(), base.ErrStaleEpoch) {
		t.Errorf("a write in the old epoch: %v", res.Err)
	}
	if res := left.inEpoch(request(put(high, "x"))); !errors.Is(res.Failure(), base.ErrWrongRange) {
		t.Errorf("a write to the other half: %v", res.Err)
	}
	v := left.view()
	if _, err := v.Read(&state.Query{State: sumID, Kind: state.QueryGet, Group: 7, Key: []byte(high)}); !errors.Is(err, base.ErrWrongRange) {
		t.Errorf("a read of the other half: %v", err)
	}
	v.Close()
	retry := func(r *replica) {
		t.Helper()
		if res := r.inEpoch(inSession(1, 1, add(sumID, high, i64(1)))); !res.Replayed || res.First != first.First || r.sum(high) != 1 {
			t.Errorf("a retry gave %+v and the sum %d", res, r.sum(high))
		}
	}
	retry(right)
	left.mergeWith(right, nil)
	retry(left)
}

// RF15, B31
func TestFrozenShardServesNothingAndDoesNotChange(t *testing.T) {
	r := newReplica(t, raftfsm.Options{})
	r.ok(r.command(raftfsm.AppendFreeze(nil, 5)))
	r.ok(r.command(raftfsm.AppendThaw(nil, 4)))
	r.ok(r.command(raftfsm.AppendTermStart(nil, 9000)))
	r.command(raftfsm.AppendDrop(nil, []engine.FamilyID{valueID}))
	r.restart(true)
	r.stamp = 9000
	res := r.write(request(put("k", "x")))
	_, err := r.m.ReadView(0, 1)
	if h := r.m.Header(); !errors.Is(res.Failure(), base.ErrStaleEpoch) || !errors.Is(err, base.ErrStaleEpoch) || h.ClockMs != 1000 || h.Dropped != 0 {
		t.Fatalf("write: %v; read: %v; header %+v", res.Err, err, h)
	}
	r.ok(r.command(raftfsm.AppendThaw(nil, 6)))
	if late := r.command(raftfsm.AppendFreeze(nil, 6)); !errors.Is(late.Err, base.ErrConflict) {
		t.Errorf("a freeze after its thaw: %v", late.Err)
	}
	r.at(9000, put("k", "x"))
}

// The halves learn of a longer TTL at different times.
func TestMergeNeitherRevivesNorExpiresValues(t *testing.T) {
	onBothEngines(t, func(_ *testing.T, left *replica) {
		low, high := keyOfGroup(0), keyOfGroup(7)
		left.setTTL(state.TTL{Ms: 100})
		left.at(1000, append(everyState(low, 1), everyState(high, 1)...)...)
		right := left.splitOff(4)
		left.mergeWith(right, func() {
			right.ok(right.command(raftfsm.AppendTick(nil, 1200)))
			left.setTTL(state.TTL{Ms: 1000})
			right.setTTL(state.TTL{Ms: 1000})
		})
		left.wantFound(low, true)
		left.wantFound(high, false)
		left.ok(left.command(raftfsm.AppendTick(nil, 2000)))
		left.wantFound(low, false)
	})
}

func TestMergeTakesStatesDeclaredAndDroppedMeanwhile(t *testing.T) {
	onBothEngines(t, func(t *testing.T, left *replica) {
		high, id := keyOfGroup(7), engine.FamilyID(50)
		right := left.splitOff(4)
		left.mergeWith(right, func() {
			d := testDeclarations()[0]
			id++
			d.ID, d.Name = id, fmt.Sprint("late", id)
			right.ok(right.command(raftfsm.AppendDeclare(nil, []state.Declaration{d})))
			left.ok(left.command(raftfsm.AppendDrop(nil, []engine.FamilyID{listID})))
			late := put(high, "x")
			late.State = id
			res := right.inEpoch(request(late, listAdd(high, "y")))
			right.must(res.Failure())
		})
		if _, kept := left.store.Families()[listID]; kept || left.m.Header().Declaration(listID) != nil {
			t.Error("the dropped state is back")
		}
		if !left.read(id, high).Found || !left.read(id-1, high).Found {
			t.Error("a state that only the right half had is gone")
		}
	})
}

func TestAFullTailFailsTheMergeAndNotTheWrite(t *testing.T) {
	left := newReplica(t, raftfsm.Options{MaxTailBytes: 100})
	right := left.splitOff(4)
	tail := left.m.Follow()
	defer tail.Close()
	merged, _ := left.privateCopy()
	other, _ := right.privateCopy()
	union, err := raftfsm.Unite(t.Context(), raftfsm.Half{Copy: merged, Tail: tail}, raftfsm.Half{Copy: other})
	left.must(err)
	res := left.inEpoch(request(put(keyOfGroup(0), fmt.Sprintf("%200d", 1))))
	left.must(res.Failure())
	if _, err := union.CatchUp(); !errors.Is(err, base.ErrNotReady) || left.m.TailBytes() != 0 {
		t.Errorf("catching up: %v, with %d bytes held", err, left.m.TailBytes())
	}
	left.must(errors.Join(merged.Close(), other.Close()))
}
