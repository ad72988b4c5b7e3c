package sweeper

import (
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"path/filepath"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

func (k *kit) copyOfStore() engine.Store {
	dir := filepath.Join(k.t.TempDir(), "copy")
	k.must(k.store.Checkpoint(dir))
	store, err := mem.NewDriver().Open(dir)
	k.must(err)
	return store
}

func (k *kit) rollBackTo(store engine.Store) {
	k.next = store
	k.must(k.apply(raftfsm.AppendFence(nil, raftfsm.Fence{Operation: 1, Checkpoint: 1})))
	k.must(k.apply(raftfsm.AppendRollback(nil,
		raftfsm.Rollback{Operation: 1, Checkpoint: 1, Incarnation: 2, Epoch: 2})))
	k.must(k.apply(raftfsm.AppendReopen(nil, raftfsm.Reopen{Operation: 1})))
}

func (k *kit) onRollback(_ raftfsm.Rollback, seal func(engine.Store) error) (engine.Store, func(engine.Store), error) {
	k.store = k.next
	return k.store, nil, seal(k.store)
}

// splitOff makes the shard that has the key groups from at.
func (k *kit) splitOff(at keygroup.Group) {
	store, split := k.copyOfStore(), raftfsm.Split{Epoch: 2, At: at, Child: 2}
	k.must(k.apply(raftfsm.AppendSplit(nil, split)))
	_, err := raftfsm.BecomeChild(store, raftfsm.Child{Split: split, Parent: 1, Birth: 2, Index: k.index, Term: 1})
	k.must(err)
	k.neighbour = &kit{t: k.t, index: k.index, clockMs: k.clockMs, plans: k.plans}
	k.neighbour.open(store)
}

func (k *kit) absorbNeighbour() {
	k.must(k.neighbour.apply(raftfsm.AppendFreeze(nil, 1)))
	k.must(k.apply(raftfsm.AppendAbsorb(nil,
		raftfsm.Absorb{Attempt: 1, Right: 2, Range: k.neighbour.machine.Header().Range, Epoch: 3})))
}

func (k *kit) onAbsorb(a raftfsm.Absorb, seal func(*raftfsm.Union) error) (engine.Store, func(engine.Store), error) {
	left, right := k.copyOfStore(), k.neighbour.copyOfStore()
	union, err := raftfsm.Unite(k.t.Context(), raftfsm.Half{Copy: left}, raftfsm.Half{Copy: right})
	k.must(errors.Join(err, right.Close()))
	k.store = left
	return left, nil, errors.Join(union.TakeFrozen(k.neighbour.store, a.Attempt), seal(union))
}

// contents returns a hash of what each mark and branch reads.
func (k *kit) contents() map[string]uint64 {
	v, err := k.machine.View()
	k.must(err)
	defer v.Close()
	out := map[string]uint64{}
	k.must(v.Layout().WalkBranched(v.Engine(), 1, v.Range, func(r branch.Record) bool {
		if r.Holder != nil {
			out[r.Holder.ID] = k.hash(r.Partition.ContentsOf(v.Engine(), r.Holder))
		}
		return true
	}))
	return out
}

func (k *kit) hash(c *branch.Contents) uint64 {
	sum := fnv.New64()
	for from := []byte{}; from != nil; {
		var err error
		from, err = c.Range(from, nil, func(row branch.Row) bool {
			_, err := fmt.Fprintf(sum, "%s=%s;", row.Key, row.Value)
			k.must(err)
			return true
		})
		k.must(err)
	}
	return sum.Sum64()
}

// refusedAfter lets the sweeper log one entry. The change comes between the reading and the logging of the next.
func (k *kit) refusedAfter(change func(), want error) {
	k.t.Helper()
	k.afterEntry = func() { k.beforeEntry = change }
	if entries, err := k.round(); entries != 2 || !errors.Is(err, want) {
		k.t.Fatalf("the round ends after %d entries with %v", entries, err)
	}
}

// After the rollback the sweep stands where it stood for the plan, but a mark reads the plan's rows again.
func TestARollbackVoidsAPlan(t *testing.T) {
	const rows = 2 * plannedBytes >> 10
	k := newKit(t)
	k.plans = true
	k.call(1, "p", branch.Call{Action: branch.Open, Branch: "b"})
	k.put("p", rows)
	k.call(1, "p", branch.Call{Action: branch.Mark, Branch: "b", Mark: "m", Number: rows})
	k.put("p", rows)
	k.settle()
	checkpoint, want := k.copyOfStore(), k.contents()
	k.call(1, "p", branch.Call{Action: branch.Release, Mark: "m"})
	k.beforeEntry = func() { k.rollBackTo(checkpoint) }
	if _, err := k.round(); !errors.Is(err, base.ErrIncarnation) {
		t.Errorf("the round ends with %v", err)
	}
	k.settle()
	delete(want, "b")
	if got := k.contents(); !maps.Equal(got, want) || k.storedRows() != rows {
		t.Errorf("%d rows hold %v, not %v", k.storedRows(), got, want)
	}
}

func TestABranchThatARollbackHasClosedIsNotListed(t *testing.T) {
	k := newKit(t)
	k.call(1, "p", branch.Call{Action: branch.Open, Branch: "b"})
	k.call(1, "p", branch.Call{Action: branch.Mark, Branch: "b", Mark: "m"})
	k.rollBackTo(k.copyOfStore())
	v, err := k.machine.View()
	k.must(err)
	defer v.Close()
	items, _, err := v.Scan(&state.ScanQuery{State: 1, Range: v.Range, Holders: true})
	if stored := k.contents(); err != nil || len(stored) != 2 || len(items) != 1 || items[0].Holder.ID != "m" {
		t.Errorf("of %v, these are listed: %+v, %v", stored, items, err)
	}
}

func TestAPlannedSweepGoesOnAfterASplitAndAMerge(t *testing.T) {
	k := littered(t)
	k.plans = true
	want := k.contents()
	group, err := keygroup.GroupOfKey(keygroup.String, []byte("p"), keyGroups)
	k.must(err)
	k.refusedAfter(func() { k.splitOff(group) }, base.ErrStaleEpoch)
	before := k.neighbour.storedRows()
	k.neighbour.refusedAfter(k.absorbNeighbour, base.ErrStaleEpoch)
	if merged := k.storedRows(); merged >= before || merged <= litteredRows {
		t.Errorf("the new shard has swept from %d rows to %d, and should have come part of the way", before, merged)
	}
	k.settle()
	if got := k.contents(); len(got) != 2 || !maps.Equal(got, want) || k.storedRows() != litteredRows {
		t.Errorf("%d rows hold %v, not %v", k.storedRows(), got, want)
	}
}
