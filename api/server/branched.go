package server

import (
	"fmt"

	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/branch"
	"github.com/keelstate/keelstate/raftfsm"
)

// branchActions has no entry for those that only a leader may propose.
var branchActions = map[keelstatepb.MutationOp]branch.Action{
	keelstatepb.MutationOp_MUTATION_OP_BRANCH_OPEN:    branch.Open,
	keelstatepb.MutationOp_MUTATION_OP_BRANCH_WRITE:   branch.Write,
	keelstatepb.MutationOp_MUTATION_OP_BRANCH_MARK:    branch.Mark,
	keelstatepb.MutationOp_MUTATION_OP_BRANCH_RELEASE: branch.Release,
	keelstatepb.MutationOp_MUTATION_OP_BRANCH_CLOSE:   branch.Close,
	keelstatepb.MutationOp_MUTATION_OP_BRANCH_COPY:    branch.Copy,
}

// branchCall turns the operations on branched state into the one that the log has for them.
func branchCall(to *raftfsm.Mutation, m *keelstatepb.Mutation) error {
	w := m.GetBranch()
	if op := m.GetOp(); op < keelstatepb.MutationOp_MUTATION_OP_BRANCH_OPEN || branchActions[op] == 0 {
		if w != nil {
			return atMutation(m, base.Invalid("branch", "the operation has no such field"))
		}
		return nil
	}
	if len(m.GetValue()) > 0 {
		return atMutation(m, base.Invalid("value", "put the values of a branch in entries"))
	}
	call := branch.Call{Action: branchActions[m.GetOp()], Branch: w.GetBranch(), Mark: w.GetMark(),
		Label: w.GetLabel(), Number: w.GetWrites()}
	switch {
	case call.Action == branch.Copy && call.Branch == "":
		call.Branch = w.GetOrigin()
	case call.Action == branch.Copy || w.GetOrigin() != "":
		return atMutation(m,
			base.Invalid("branch.origin", "a copy names an origin and no branch, and other calls no origin"))
	}
	to.Op, to.Value = state.OpBranch, call.Append(make([]byte, 0, 16+len(call.Branch)+len(call.Mark)+len(call.Label)))
	return nil
}

// checkBranchKeys bounds the work and the memory of a read, which the size of its keys does not.
func checkBranchKeys(r *keelstatepb.ReadRequest) error {
	n := 0
	for _, q := range r.GetQueries() {
		n += len(q.GetBranch().GetKeys())
	}
	if n > state.MaxElements {
		return &base.Error{Cause: base.ErrTooLarge, Field: "queries", Ordinal: -1,
			Hint: fmt.Sprintf("%d keys of branches and marks, at most %d", n, state.MaxElements)}
	}
	return nil
}

func branchQuery(w *keelstatepb.BranchQuery) *state.BranchQuery {
	if w == nil {
		return nil
	}
	return &state.BranchQuery{Branch: w.GetBranch(), Mark: w.GetMark(), Keys: w.GetKeys(), From: w.GetStart(),
		End: w.GetEnd(), Once: w.GetBackground()}
}

func wireHolder(h *state.Holder) *keelstatepb.Holder {
	return &keelstatepb.Holder{Id: h.ID, Mark: h.IsMark, Label: h.Label, CreatedMs: h.CreatedMs, Writes: h.Writes,
		Session:  h.Session,
		Ancestry: uint32(h.Ancestry())}
}
