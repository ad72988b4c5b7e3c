package server

import (
	"github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/raftfsm"
)

// The parts of a write for ownership, timers and ranges.

// jobOpOffset is what the log's numbers of these operations are lower than the API's.
const jobOpOffset = keelstatepb.MutationOp_MUTATION_OP_MAP_REMOVE_RANGE - keelstatepb.MutationOp(state.OpMapRemoveRange)

// claim converts an ownership, which may be nil, and says how many bytes it has.
func claim(w *keelstatepb.Ownership) (c owner.Claim, size int, err error) {
	if w == nil {
		return c, 0, nil
	}
	if w.GetJob() == 0 {
		return c, 0, base.Invalid("ownership.job", "give the id of a state of kind job")
	}
	for _, p := range w.GetPositions() {
		size += 24 + len(p)
	}
	return owner.Claim{Job: w.GetJob(), Worker: w.GetWorker(), Token: w.GetToken(), Step: w.GetStep(), Positions: w.GetPositions()}, size, nil
}

// jobMutation completes a mutation whose other fields are converted.
func jobMutation(to *raftfsm.Mutation, m *keelstatepb.Mutation) *base.Error {
	to.Follows, to.Position = m.GetFollows(), m.GetPosition()
	if op := m.GetOp(); op >= keelstatepb.MutationOp_MUTATION_OP_MAP_REMOVE_RANGE && branchActions[op] == 0 {
		to.Op = state.Op(op - jobOpOffset)
	}
	if e := checkJobFields(to.Op, m); e != nil {
		return e
	}
	switch {
	case to.Op == state.OpMapRemoveRange:
		r, e := keyRange(m.GetKeyRange())
		if to.Elements = r.Elements(); e == nil && len(r.Lower) == 0 && r.Upper == nil { // as from a variable that was not set
			return base.Invalid("key_range", "it has no bound, and would remove every entry; give one, or clear the key")
		}
		return e
	case to.Op == state.OpListDropFirst || to.Op == state.OpListKeepLast:
		to.Value = state.CountValue(m.GetCount())
	case m.GetPartition() != 0:
		to.Value = state.PartitionTimerValue(m.GetTimeMs(), m.GetPartition())
	case to.Op.IsTimer():
		to.Value = state.TimerValue(m.GetTimeMs(), m.GetVersion())
	case to.Op.OfGroup():
		setID(&to.Group, m.GetKeyGroup())
		if to.Op == state.OpSpan {
			to.Value = state.SpanValue(m.GetVersion(), m.GetValue())
		}
	}
	return nil
}

// checkJobFields refuses fields that the operation needs and lacks, or does not have.
func checkJobFields(op state.Op, m *keelstatepb.Mutation) *base.Error {
	const needs, lacks = "the operation needs it", "the operation has no such field"
	counts := op == state.OpListDropFirst || op == state.OpListKeepLast
	which := func(needed bool) string {
		if needed {
			return needs
		}
		return lacks
	}
	switch {
	case (m.KeyGroup != nil) != op.OfGroup():
		return base.Invalid("key_group", which(op.OfGroup()))
	case (m.KeyRange != nil) != (op == state.OpMapRemoveRange):
		return base.Invalid("key_range", which(m.KeyRange == nil))
	case (m.TimeMs != nil) != op.IsTimer():
		return base.Invalid("time_ms", which(op.IsTimer()))
	case m.GetCount() != 0 && !counts:
		return base.Invalid("count", lacks)
	case m.GetPartition() != 0 && op != state.OpTimerSet:
		return base.Invalid("partition", lacks)
	case m.GetVersion() != 0 && op != state.OpTimerConsume && op != state.OpSpan:
		return base.Invalid("version", lacks)
	case len(m.GetValue()) > 0 && (counts || op.IsTimer()):
		return base.Invalid("value", lacks)
	case len(m.GetElements()) > 0 && op == state.OpMapRemoveRange:
		return base.Invalid("elements", lacks)
	}
	return nil
}
