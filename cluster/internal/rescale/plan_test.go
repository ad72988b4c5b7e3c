package rescale

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

func TestRefusalsNameCauseAndRemedy(t *testing.T) {
	for _, tc := range []struct {
		before, want Intent
		down         []base.NodeID
		cause        error
		says         string
	}{
		{want: Intent{Kind: meta.OperationSplit, Shard: 9}, cause: base.ErrNotFound, says: "shard list"},
		{want: Intent{Kind: meta.OperationSplit, Shard: 1, At: new(0)}, cause: base.ErrInvalid, says: "from 1 to 15"},
		{want: Intent{Kind: meta.OperationSplit, Shard: 1, At: new(16)}, cause: base.ErrInvalid, says: "from 1 to 15"},
		{want: Intent{Kind: meta.OperationSplit, Shard: 1}, down: []base.NodeID{"n1", "n2"}, cause: base.ErrPrecondition, says: "back first"},
		{want: Intent{Kind: meta.OperationMerge, Shard: 1, Other: 3}, cause: base.ErrInvalid, says: "not neighbours"},
		{want: Intent{Kind: meta.OperationMerge, Shard: 1, Other: 1}, cause: base.ErrInvalid, says: "named twice"},
		{want: Intent{Kind: meta.OperationMerge, Shard: 1, Other: 2}, down: []base.NodeID{"n1"}, cause: base.ErrPrecondition, says: "start it"},
		{want: Intent{Kind: meta.OperationMove, Shard: 1, Node: "n9"}, cause: base.ErrNotFound, says: "node list"},
		{want: Intent{Kind: meta.OperationMove, Shard: 1, Node: "n2"}, cause: base.ErrConflict, says: "already has"},
		{want: Intent{Kind: meta.OperationMove, Shard: 1, Node: "n4", From: "n9"}, cause: base.ErrInvalid, says: "choose one of"},
		{want: Intent{Kind: meta.OperationMove, Shard: 1, Node: "n4", From: "n2"}, cause: base.ErrPrecondition, says: "another zone"},
		{want: Intent{Kind: meta.OperationRemove, Node: "n1"}, down: []base.NodeID{"n4"}, cause: base.ErrPrecondition, says: "or add one"},
		{want: Intent{Kind: meta.OperationRemove, Node: "n4"}, down: []base.NodeID{"n1", "n2"}, cause: base.ErrPrecondition, says: "no quorum"},
		{before: Intent{Kind: meta.OperationDrain, Node: "n4"}, want: Intent{Kind: meta.OperationRemove, Node: "n1"}, cause: base.ErrPrecondition, says: "replication factor"},
		{before: Intent{Kind: meta.OperationDrain, Node: "n4"}, want: Intent{Kind: meta.OperationRemove, Node: "n4"}, cause: base.ErrConflict, says: "operation watch 2"},
		{before: Intent{Kind: meta.OperationSplit, Shard: 2}, want: Intent{Kind: meta.OperationMerge, Shard: 1, Other: 2}, cause: base.ErrConflict, says: "operation watch 2"},
	} {
		k := newKit(t, 3, "a", "b", "c", "a")
		if tc.before.Kind != "" {
			k.start(tc.before)
		}
		for _, n := range tc.down {
			k.down[n] = true
		}
		if _, err := k.plan(tc.want); !errors.Is(err, tc.cause) || !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%+v: %v, want %v with %q", tc.want, err, tc.cause, tc.says)
		}
	}
}

func TestOperationThatWaitsForALostNodeIsNamed(t *testing.T) {
	k := newKit(t, 1, "", "", "", "")
	id := k.start(Intent{Kind: meta.OperationMove, Shard: 1, Node: "n4"}).Operation
	k.down["n4"] = true
	for range 2 {
		k.commit(k.decide(k.view().Rescale(id), func(Request) Reply {
			return Reply{Record: k.view().Shard(1).Revision, Silent: []base.ReplicaID{"n4/2"}}
		}), nil)
	}
	if waiting := k.view().Operation(id).Error; !strings.Contains(waiting, "does not answer") {
		t.Errorf("the move says %q", waiting)
	}
	remove := Intent{Kind: meta.OperationRemove, Node: "n4"}
	if _, err := k.plan(remove); err == nil || !strings.Contains(err.Error(), "operation abort 2") {
		t.Fatalf("removing the node: %v", err)
	}
	k.commit(Abort(k.view(), 0, id, "aborted"))
	if warnings := k.start(remove).Warnings; len(warnings) != 1 {
		t.Errorf("warnings: %q", warnings)
	}
	if k.finish(); k.start(remove).Operation != 0 {
		t.Error("the node was removed twice")
	}
}

// RS5
func TestRebalanceSpreadsZonesAndLoadAndThenStaysStill(t *testing.T) {
	for seed := range uint64(20) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		k := newKit(t, 4+rnd.IntN(12), "a", "a", "b", "b", "c", "c")
		for _, rec := range k.view().Shards() {
			k.load[rec.ID] = ShardFacts{Bytes: rnd.Uint64N(1 << 32), Ops: 20_000 * rnd.Float64()}
		}
		k.start(Intent{Kind: meta.OperationRebalance})
		k.finish()
		l, heaviest := newLayout(k.view(), k.facts()), 0.0
		for id, s := range l.shards {
			zones := map[string]bool{}
			for _, n := range s.nodes {
				zones[k.view().Node(n).Zone] = true
			}
			if heaviest = max(heaviest, s.weight); len(zones) != 3 {
				t.Errorf("seed %d: %s is on %v", seed, id, s.nodes)
			}
		}
		for i := 1; i < 6; i += 2 {
			if a, b := l.held[nodeID(i)], l.held[nodeID(i+1)]; max(a-b, b-a) > hysteresis*heaviest {
				t.Errorf("seed %d: loads %v", seed, l.held)
			}
		}
		if again := k.start(Intent{Kind: meta.OperationRebalance}); again.Operation != 0 {
			t.Errorf("seed %d: a second rebalance makes %+v", seed, again.Spec.Moves)
		}
	}
}

func TestRebalanceOfEqualShardsIsEven(t *testing.T) {
	k := newKit(t, 12, "", "", "", "", "", "")
	k.start(Intent{Kind: meta.OperationRebalance})
	k.finish()
	l := newLayout(k.view(), k.facts())
	for _, n := range l.targets {
		if l.held[n] != 6 || l.led[n] != 2 {
			t.Fatalf("replicas %v, leaders %v", l.held, l.led)
		}
	}
}

// B71: a node that does not answer moves nothing until it counts as lost.
func TestPolicy(t *testing.T) {
	k := newKit(t, 3, "", "", "", "")
	k.load = map[base.GroupID]ShardFacts{1: {Bytes: 11}, 2: {Ops: 11}, 3: {Bytes: 11, Settling: true}}
	expect := func(lost []base.NodeID, kinds ...string) []Intent {
		t.Helper()
		got := Policy{Balance: true, SplitBytes: 10, SplitOps: 10}.Intents(k.view(), k.facts(), lost)
		if !slices.EqualFunc(got, kinds, func(i Intent, kind string) bool { return i.Kind == kind }) {
			t.Fatalf("%+v, want %v", got, kinds)
		}
		return got
	}
	expect(nil, meta.OperationSplit, meta.OperationSplit)
	clear(k.load)
	k.down["n2"] = true
	expect(nil)
	k.start(expect([]base.NodeID{"n2"}, meta.OperationDrain)[0])
	k.finish()
	k.down["n2"] = false
	k.start(expect(nil, meta.OperationUndrain, meta.OperationRebalance)[0])
	k.start(Intent{Kind: meta.OperationDrain, Node: "n2"})
	k.finish()
	expect(nil, meta.OperationRebalance) // an operator's drain stays
}
