package metamorphic_test

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
	"github.com/keelstate/keelstate/tests/metamorphic"
)

// The logs have fixed seeds. The operations are those that the command format can encode, so a new one fails this
// test until the generator draws it.
func TestEveryOperationIsGeneratedAndApplied(t *testing.T) {
	seen := fates{}
	for _, theme := range metamorphic.Themes {
		drawLog := rapid.Custom(func(rt *rapid.T) *metamorphic.Log { return generate(rt, theme, 100, t.TempDir()) })
		for fixed := range 4 {
			seen.run(t, drawLog.Example(fixed))
		}
	}
	want := []fate{
		{op: state.OpJoinHashed, refusal: base.ErrNotFound.Reason},
		{op: state.OpBranch, action: branch.Write, refusal: base.ErrConflict.Reason},
		{op: state.OpBranch, action: branch.Mark, refusal: base.ErrPrecondition.Reason},
		{op: state.OpBranch, action: branch.Collect, planned: true},
		{op: state.OpTimerConsume, refusal: base.ErrPrecondition.Reason},
		{op: state.OpTimerSet, refusal: base.ErrFenced.Reason},
		{op: state.OpTimerSet, refusal: base.ErrPosition.Reason},
		{op: state.OpAcquire, refusal: base.ErrFenced.Reason},
		{op: state.OpSpan, refusal: base.ErrFenced.Reason},
	}
	for action := branch.Open; action <= branch.Collect; action++ {
		want = append(want, fate{op: state.OpBranch, action: action})
	}
	for n := range 256 {
		op := state.Op(n)
		q := &raftfsm.Request{Mutations: []raftfsm.Mutation{{Mutation: state.Mutation{Op: op}}}}
		if _, err := raftfsm.AppendRequest(nil, q); err == nil || op >= state.OpValuePut && op <= state.OpSpan {
			want = append(want, fate{op: op})
		}
	}
	for _, f := range want {
		if t.Logf("%5d times %+v", seen[f], f); seen[f] == 0 {
			t.Errorf("no log has %+v; draw it in mutations.go, and predict it in the model", f)
		}
	}
}

// fate is what became of a mutation. Without a refusal it was applied.
type fate struct {
	op      state.Op
	action  branch.Action
	planned bool
	refusal base.Reason
}

type fates map[fate]int

// run applies a log, compares the shard with the model, and counts what the shard did.
func (seen fates) run(t *testing.T, log *metamorphic.Log) {
	m := openMachine(t, t.TempDir())
	defer closeMachine(t, m)
	model := metamorphic.NewModel(log.Init)
	for i, outcome := range m.ApplyBatch(log.Entries()) {
		if err := metamorphic.Check(model, &log.Steps[i], &outcome); err != nil {
			t.Fatalf("entry %d: %v\n%s", i+1, err, printLog(log))
		}
		for j, result := range outcome.Results {
			if !result.Replayed && len(result.Parts) == 0 {
				seen.count(log.Steps[i].Write.Requests[j], metamorphic.VerdictOf(&result))
			}
		}
	}
	v, err := m.View()
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	if err := metamorphic.CheckReads(model, v, 3); err != nil {
		t.Fatalf("%v\n%s", err, printLog(log))
	}
}

func (seen fates) count(q *raftfsm.Request, v metamorphic.Verdict) {
	for _, mu := range q.Mutations {
		// With preconditions, the ordinal of a refusal may be one of theirs.
		if v.Reason != "" && (v.Ordinal != int(mu.Ordinal) || len(q.Preconditions) > 0) {
			continue
		}
		f := fate{op: mu.Op, refusal: v.Reason}
		seen[f]++
		if call, err := branch.ParseCall(mu.Value); mu.Op == state.OpBranch && err == nil {
			f.action, f.planned = call.Action, call.Plan != ""
			seen[f]++
		}
	}
}
