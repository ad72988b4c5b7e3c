package rescale

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

func (k *kit) checkMap() {
	v := k.view()
	owners := make([]int, v.Cluster().KeyGroups)
	running := v.RunningRescales()
	for _, rec := range v.Shards() {
		for g := rec.Lo; g < rec.Hi; g++ {
			owners[g]++
		}
		holders := len(slices.DeleteFunc(slices.Clone(running), func(r *meta.Rescale) bool { return !r.Holds(rec.ID) }))
		voters := len(slices.DeleteFunc(slices.Clone(rec.Replicas), func(r meta.Replica) bool { return r.Role != meta.RoleVoter }))
		if holders > 1 || voters < 3 || len(rec.Replicas) > 3+holders {
			k.t.Fatalf("%d operations hold %+v", holders, rec)
		}
		for _, id := range k.voters[rec.ID] {
			if !slices.ContainsFunc(rec.Replicas, func(r meta.Replica) bool { return r.ReplicaID == id }) {
				k.t.Fatalf("%s votes and has left %+v", id, rec)
			}
		}
	}
	if slices.Min(owners) != 1 || slices.Max(owners) != 1 {
		k.t.Fatalf("owners by key group: %v", owners)
	}
}

// RS1, RS3, RS4: calls fail before or after their effect, and transactions commit late.
func TestOperationsInAnyOrderWithFailuresAndAborts(t *testing.T) {
	kinds := []string{meta.OperationSplit, meta.OperationMerge, meta.OperationMerge, meta.OperationMove, meta.OperationDrain,
		meta.OperationUndrain, meta.OperationRemove, meta.OperationRebalance}
	done := map[string]int{}
	for seed := range uint64(30) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		k := newKit(t, 3, "", "", "", "", "", "")
		flaky := func(q Request) (reply Reply) {
			n := rnd.IntN(16)
			if n != 0 {
				reply = k.answer(q)
			}
			if n < 2 {
				return Reply{Err: base.ErrNoQuorum}
			}
			return reply
		}
		var late broadcast.Txn
		for range 400 {
			var txn broadcast.Txn
			shards, running := k.view().Shards(), k.view().RunningRescales()
			switch n := rnd.IntN(30); {
			case n < 5 || len(running) == 0:
				want := Intent{Kind: kinds[rnd.IntN(len(kinds))], Node: nodeID(1 + rnd.IntN(6)), Shard: shards[rnd.IntN(len(shards))].ID, Other: shards[rnd.IntN(len(shards))].ID}
				if p, err := k.plan(want); err == nil {
					txn = p.Txn
				}
			case n == 5:
				var err error
				if txn, err = Abort(k.view(), 0, running[rnd.IntN(len(running))].ID, "aborted"); !errors.Is(err, base.ErrConflict) {
					k.must(err)
				}
			default:
				txn = k.decide(running[rnd.IntN(len(running))], flaky)
			}
			if rnd.IntN(4) == 0 {
				txn, late = late, txn
			}
			k.commit(txn, nil)
			k.checkMap()
		}
		k.finish()
		k.checkMap()
		for _, op := range k.view().Operations() {
			if op.Phase == meta.PhaseDone {
				done[op.Kind]++
			}
		}
	}
	for _, kind := range kinds {
		if done[kind] == 0 {
			t.Errorf("no %s was completed", kind)
		}
	}
}

// RS2
func TestSplitAndCheckpointExcludeEachOther(t *testing.T) {
	for _, splitFirst := range []bool{true, false} {
		k := newKit(t, 1, "", "", "")
		id := k.start(Intent{Kind: meta.OperationSplit, Shard: 1}).Operation
		spec := meta.CheckpointSpec{Uploaders: map[base.GroupID]base.NodeID{1: "n1"}}
		first, _, err := meta.StartCheckpointTxn(k.view(), 0, spec)
		second := k.decide(k.view().Rescale(id), k.answer)
		if splitFirst {
			first, second = second, first
		}
		if !k.commit(first, err) || k.commit(second, nil) {
			t.Fatal("both were started from one view")
		}
		if !splitFirst {
			k.commit(k.decide(k.view().Rescale(id), k.answer), nil)
			if phase := k.view().Rescale(id).Phase; phase != meta.PhaseCheckpoint {
				t.Fatalf("beside a checkpoint the split is in phase %s", phase)
			}
			k.commit(meta.FailCheckpointTxn(k.view(), 0, 1, "cancelled"))
		}
		if _, _, err := meta.StartCheckpointTxn(k.view(), 0, spec); !errors.Is(err, base.ErrConflict) {
			t.Fatalf("a checkpoint during the split: %v", err)
		}
		k.finish()
	}
}

func TestAbortRestoresTheMapUntilTheFence(t *testing.T) {
	for want, abortable := range map[Intent]int{
		{Kind: meta.OperationSplit, Shard: 1}:            1,
		{Kind: meta.OperationMerge, Shard: 1, Other: 2}:  3,
		{Kind: meta.OperationMove, Shard: 1, Node: "n4"}: 3,
	} {
		for steps := range abortable + 1 {
			k := newKit(t, 2, "", "", "", "")
			id := k.start(want).Operation
			for range steps {
				k.commit(k.decide(k.view().Rescale(id), k.answer), nil)
			}
			txn, err := Abort(k.view(), 0, id, "aborted")
			k.commit(txn, nil)
			k.finish()
			rec := k.view().Shard(1)
			unchanged := rec.Hi == 16 && rec.On("n4") == nil && k.view().Operation(id).Phase == meta.PhaseFailed
			if early := steps < abortable; (err == nil) != early || unchanged != early {
				t.Errorf("%s aborted after %d steps: %v, %+v", want.Kind, steps, err, rec)
			}
		}
	}
}
