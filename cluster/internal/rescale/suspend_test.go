package rescale

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// drainUntilQuorumIsLost drains the lost n4, and loses n5 after some steps of the first move.
func drainUntilQuorumIsLost(t *testing.T, steps int) (*kit, uint64) {
	k := newKit(t, 3, "", "", "", "", "", "")
	k.place(1, "n1", "n4", "n5")
	k.place(2, "n1", "n2", "n4")
	k.place(3, "n2", "n3", "n4")
	k.down["n4"] = true
	id := k.start(Intent{Kind: meta.OperationDrain, Node: "n4", Automatic: true}).Operation
	k.steps(steps)
	if op := k.view().Rescale(id); !op.Moving || op.Moves[op.Next].Shard != 1 {
		t.Fatalf("after %d steps: %s", steps, op.Spec)
	}
	k.down["n5"], k.down["n6"] = true, true
	k.steps(40)
	return k, id
}

func TestShardThatLosesItsQuorumDuringItsMoveDoesNotHoldUpTheDrain(t *testing.T) {
	for steps := 1; steps <= 3; steps++ {
		k, id := drainUntilQuorumIsLost(t, steps)
		for _, shard := range []base.GroupID{2, 3} {
			if voting := k.facts().Shards[shard].Voting; len(voting) != 3 {
				t.Errorf("%d steps: %s works on %v", steps, shard, voting)
			}
		}
		op := k.view().Rescale(id)
		if !strings.Contains(op.Error, "keelctl cluster recover --lost") || !op.Holds(1) {
			t.Errorf("%d steps: the drain says %q: %s", steps, op.Error, op.Spec)
		}
		if k.steps(5); k.view().Operation(id).Revision != op.Revision {
			t.Errorf("%d steps: the waiting drain keeps writing metadata", steps)
		}
		k.down["n5"], k.down["n6"] = false, false
		k.finish()
		if k.wantReplicas(3); k.view().Shard(1).On("n4") != nil || k.view().Operation(id).Phase != meta.PhaseDone {
			t.Errorf("%d steps: %+v after %+v", steps, k.view().Shard(1), k.view().Operation(id))
		}
	}
}

func TestAbortLeavesNoSuspendedMoveHalfDone(t *testing.T) {
	for steps := 1; steps <= 3; steps++ {
		k, id := drainUntilQuorumIsLost(t, steps)
		k.commit(Abort(k.view(), 0, id, "aborted"))
		if k.steps(5); k.view().Operation(id).Finished() {
			t.Fatalf("%d steps: the drain has left %+v", steps, k.view().Shard(1))
		}
		k.down["n5"], k.down["n6"] = false, false
		k.finish()
		if k.wantReplicas(3); k.view().Operation(id).Phase != meta.PhaseFailed {
			t.Errorf("%d steps: %+v", steps, k.view().Operation(id))
		}
	}
}

func TestElectionDoesNotSuspendAMove(t *testing.T) {
	k := newKit(t, 3, "", "", "", "")
	id := k.start(Intent{Kind: meta.OperationDrain, Node: "n1"}).Operation
	k.steps(1)
	k.commit(k.decide(k.view().Rescale(id), func(Request) Reply { return Reply{Err: base.ErrNotLeader, Facts: k.facts()} }), nil)
	if op := k.view().Rescale(id); !op.Moving || len(op.Suspended) > 0 {
		t.Errorf("%s", op.Spec)
	}
}

// RS1, RS4: nodes go down and return during drains, changes of the replication and aborts.
func TestMovesAreSuspendedAmongOtherOperations(t *testing.T) {
	kinds := []string{meta.OperationReplication, meta.OperationDrain, meta.OperationDrain, meta.OperationUndrain, meta.OperationMove, meta.OperationSplit}
	suspended := 0
	for seed := range uint64(12) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		k := newKit(t, 4, "", "", "", "", "", "")
		for range 400 {
			if rnd.IntN(8) == 0 {
				clear(k.down)
				for range 3 * rnd.IntN(2) {
					k.down[nodeID(1+rnd.IntN(6))] = true
				}
			}
			k.commit(k.randomStep(rnd, kinds), nil)
			running := k.view().RunningRescales()
			for _, op := range running {
				suspended += len(op.Suspended)
			}
			for _, rec := range k.view().Shards() {
				holders := len(slices.DeleteFunc(slices.Clone(running), func(r *meta.Rescale) bool { return !r.Holds(rec.ID) }))
				if learners := len(rec.Replicas) - len(rec.Voters()); holders > 1 || learners > holders {
					t.Fatalf("seed %d: %d operations hold %+v", seed, holders, rec)
				}
			}
		}
		clear(k.down)
		k.finish()
		for _, n := range k.view().Nodes() {
			k.run(Intent{Kind: meta.OperationUndrain, Node: n.ID})
		}
		k.run(replication(3))
		k.wantReplicas(3)
	}
	if suspended == 0 {
		t.Error("no move was suspended")
	}
}
