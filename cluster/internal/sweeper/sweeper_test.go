package sweeper

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/mem"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

const keyGroups = 8

// kit is a shard with the branched state 1, and its sweeper.
type kit struct {
	Sweeper
	t              *testing.T
	machine        *raftfsm.Machine
	store          engine.Store // the machine's
	next           engine.Store // what a rollback puts in its place
	neighbour      *kit         // the shard that a merge absorbs
	index, clockMs uint64
	sequences      map[base.SessionID]uint64
	ended          map[base.SessionID]bool
	plans          bool
	refusal        error  // of the sweeper's writes
	beforeEntry    func() // runs once, before the sweeper's next write
	afterEntry     func() // runs once, after it
}

func newKit(t *testing.T) *kit {
	k := &kit{t: t, clockMs: 1000, sequences: map[base.SessionID]uint64{}, ended: map[base.SessionID]bool{}}
	store, err := mem.NewDriver().Open(t.TempDir())
	k.must(err)
	k.open(store)
	k.must(k.apply(raftfsm.AppendInit(nil, raftfsm.Init{Group: 1, Range: keygroup.FullRange(keyGroups), M: keyGroups, Epoch: 1, Birth: 1, Incarnation: 1, ClockMs: k.clockMs})))
	k.declare(1, state.KindBranched)
	return k
}

func (k *kit) open(store engine.Store) {
	machine, err := raftfsm.Open(store, raftfsm.Options{OnFatal: func(err error) { k.t.Error(err) },
		OnRollback: k.onRollback, OnAbsorb: k.onAbsorb})
	k.must(err)
	k.machine, k.store = machine, store
	k.t.Cleanup(func() { k.must(machine.Close()) })
}

func (k *kit) must(err error) {
	k.t.Helper()
	if err != nil {
		k.t.Fatal(err)
	}
}

func (k *kit) apply(command []byte) error {
	k.index++
	out := k.machine.ApplyBatch([]raftfsm.Entry{{Index: k.index, Term: 1, Command: command}})[0]
	if out.Err != nil || len(out.Results) == 0 {
		return out.Err
	}
	return out.Results[0].Failure()
}

func (k *kit) declare(id engine.FamilyID, kind state.Kind) {
	k.must(k.apply(raftfsm.AppendDeclare(nil, []state.Declaration{
		{ID: id, Keyspace: "jobs", Name: fmt.Sprint("s", id), Kind: kind, KeyType: keygroup.String, ValueType: keygroup.Bytes, CodecVersion: 1}})))
}

func (k *kit) write(req *raftfsm.Request) error {
	encoded, err := raftfsm.AppendRequest(nil, req)
	k.must(err)
	k.clockMs++
	return k.apply(raftfsm.AppendWrite(nil, k.clockMs, 0, encoded))
}

// call is a client's.
func (k *kit) call(session base.SessionID, key string, call branch.Call, rows ...state.Entry) {
	k.t.Helper()
	group, err := keygroup.GroupOfKey(keygroup.String, []byte(key), keyGroups)
	k.must(err)
	k.sequences[session]++
	seq := k.sequences[session]
	k.must(k.write(&raftfsm.Request{Epoch: 1, Incarnation: 1, Session: session, Seq: seq, Prev: seq - 1, Floor: seq, Mutations: []raftfsm.Mutation{
		{Mutation: state.Mutation{State: 1, Op: state.OpBranch, Group: group, Key: []byte(key), Value: call.Append(nil), Entries: rows}}}}))
}

// round returns the number of entries that it logs.
func (k *kit) round() (entries int, err error) {
	ended := func(id base.SessionID) bool { return k.ended[id] }
	err = k.Round(Shard{Machine: k.machine, Plans: k.plans, Ended: ended, Write: func(req *raftfsm.Request) error {
		if k.refusal != nil {
			return k.refusal
		}
		entries++
		if first := k.beforeEntry; first != nil {
			k.beforeEntry = nil
			first()
		}
		if then := k.afterEntry; then != nil {
			k.afterEntry = nil
			defer then()
		}
		return k.write(req)
	}})
	return entries, err
}

// settle runs rounds until one logs nothing, and returns the entries of each of the others.
func (k *kit) settle() (rounds []int) {
	k.t.Helper()
	for range 100 {
		entries, err := k.round()
		if k.must(err); entries == 0 {
			return rounds
		}
		rounds = append(rounds, entries)
	}
	k.t.Fatalf("the sweeper does not come to rest: %v", rounds)
	return nil
}

// put writes rows of 1 KiB to the branch b.
func (k *kit) put(key string, rows int) {
	k.t.Helper()
	k.putFrom(key, 0, rows)
}

func (k *kit) putFrom(key string, first, rows int) {
	k.t.Helper()
	entries := make([]state.Entry, rows)
	for i := range entries {
		entries[i] = state.Entry{UserKey: fmt.Append(nil, first+i), Value: fmt.Appendf(nil, "%1024d", k.index)}
	}
	k.call(1, key, branch.Call{Action: branch.Write, Branch: "b"}, entries...)
}

// litter makes garbage of some rows of the branch b, which has had so many writes.
func (k *kit) litter(key string, writes uint64, rows int) {
	k.t.Helper()
	k.call(1, key, branch.Call{Action: branch.Mark, Branch: "b", Mark: "m", Number: writes})
	k.put(key, rows)
	k.call(1, key, branch.Call{Action: branch.Release, Mark: "m"})
}

func (k *kit) storedRows() (n int) {
	v, err := k.machine.View()
	k.must(err)
	defer v.Close()
	it := v.Engine().Scan(1, nil, nil, engine.ScanOptions{KeysOnly: true})
	defer it.Close()
	for it.Next() {
		if it.Key()[keygroup.PrefixLen(keyGroups)] == 2 { // the tag of rows
			n++
		}
	}
	k.must(it.Err())
	return n
}

func TestCensus(t *testing.T) {
	k := newKit(t)
	k.declare(2, state.KindValue)
	k.declare(3, state.KindBranched)
	for _, key := range []string{"q", "p", "r"} {
		k.call(1, key, branch.Call{Action: branch.Open, Branch: "b"})
		k.call(1, key, branch.Call{Action: branch.Mark, Branch: "b", Mark: "z", Label: "first in " + key})
		k.call(1, key, branch.Call{Action: branch.Mark, Branch: "b", Mark: "a", Label: "second"})
	}
	k.call(1, "r", branch.Call{Action: branch.Close, Branch: "b"})
	if got := k.Census(); got != nil {
		t.Errorf("before a round: %+v", got)
	}
	k.settle()
	got := k.Census()
	if len(got) != 2 || got[1] != (Census{State: 3, Keyspace: "jobs", Name: "s3"}) {
		t.Fatalf("%+v", got)
	}
	if c := got[0]; c.Name != "s1" || c.Marks != 6 || c.Branches != 2 || c.OldestMark.Label != "first in q" || c.OldestMark.CreatedMs != 1002 {
		t.Errorf("%+v with %+v", c, c.OldestMark)
	}
	if k.Forget(); k.Census() != nil {
		t.Errorf("after Forget: %+v", k.Census())
	}
}

func TestBranchesOfEndedSessionsAreClosed(t *testing.T) {
	k := newKit(t)
	const partitions = entryBytes/callBytes + 1
	for i := range partitions {
		k.call(1, fmt.Sprint(i), branch.Call{Action: branch.Open, Branch: "b"})
	}
	k.call(1, "0", branch.Call{Action: branch.Mark, Branch: "b", Mark: "m"})
	k.call(2, "0", branch.Call{Action: branch.Open, Branch: "alive", Mark: "m"})
	if k.settle(); k.Census()[0].Branches != partitions+1 {
		t.Fatalf("while the sessions live: %+v", k.Census())
	}

	k.ended[1], k.refusal = true, base.ErrNotLeader
	if _, err := k.round(); !errors.Is(err, k.refusal) {
		t.Errorf("a round whose write is refused: %v", err)
	}
	k.refusal = nil
	if rounds := k.settle(); len(rounds) == 0 || rounds[0] < 2 {
		t.Errorf("the rounds log %v entries, and closing takes two", rounds)
	}
	k.ended[1] = false // or the census would leave out branches that are still open
	k.Forget()
	if k.settle(); k.Census()[0].Branches != 1 || k.Census()[0].Marks != 1 {
		t.Errorf("%+v", k.Census())
	}
	k.call(2, "0", branch.Call{Action: branch.Write, Branch: "alive"}, state.Entry{UserKey: []byte("a")})
}

func TestMuchGarbageGoesAtOnceAndLittleTrickles(t *testing.T) {
	const rows = 4 * entryBytes >> 10
	for name, garbage := range map[string]int{"due": rows, "trickle": 10} {
		t.Run(name, func(t *testing.T) {
			k := newKit(t)
			k.call(1, "p", branch.Call{Action: branch.Open, Branch: "b"})
			k.put("p", rows)
			k.litter("p", rows, rows) // so that a sweep learns the size of the tree
			k.settle()
			k.litter("p", 2*rows, garbage)
			if n := k.storedRows(); n != rows+garbage {
				t.Fatalf("%d rows before the sweep", n)
			}
			first, err := k.round()
			k.must(err)
			if got := k.Census()[0].GarbageBytes; got < uint64(garbage)<<10 {
				t.Errorf("the estimate is %d bytes", got)
			}
			later := k.settle()
			if name == "due" && (first < 4 || len(later) > 0) || name == "trickle" && (first != 1 || len(later) < 3 || slices.Max(later) != 1) {
				t.Errorf("the first round logs %d entries, and the others %v", first, later)
			}
			if n := k.storedRows(); n != rows || k.Census()[0].GarbageBytes != 0 {
				t.Errorf("%d rows remain, with %+v", n, k.Census())
			}
		})
	}
}

func TestNoSurveyWhileNothingChanges(t *testing.T) {
	k := newKit(t)
	k.call(1, "p", branch.Call{Action: branch.Open, Branch: "b"})
	for _, change := range []func(){
		func() { k.call(1, "p", branch.Call{Action: branch.Mark, Branch: "b", Mark: "m"}) },
		func() { k.declare(2, state.KindBranched) },
		func() { k.ended[1] = true },
	} {
		k.settle()
		before := k.last.Load()
		if rounds := k.settle(); len(rounds) > 0 || k.last.Load() != before {
			t.Fatalf("an idle shard was surveyed again, and got %v entries", rounds)
		}
		change()
		if k.settle(); k.last.Load() == before {
			t.Fatalf("no survey after a change: %+v", k.Census())
		}
	}
}
