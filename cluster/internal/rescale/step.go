package rescale

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast"
	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// step collects one transition of an operation.
type step struct {
	v       *meta.View
	op      *meta.Rescale
	spec    meta.RescaleSpec
	phase   string
	waiting string
	with    []broadcast.Txn
	err     error
}

func newStep(v *meta.View, op *meta.Rescale) *step {
	return &step{v: v, op: op, spec: op.RescaleSpec, phase: op.Phase}
}

// also adds a change that commits together with the transition.
func (s *step) also(txn broadcast.Txn, err error) {
	if s.with = append(s.with, txn); s.err == nil {
		s.err = err
	}
}

func (s *step) txn(nowMs uint64) (broadcast.Txn, error) {
	s.also(meta.AdvanceRescaleTxn(s.v, nowMs, s.op, s.phase, s.waiting, s.spec))
	if s.err != nil {
		return broadcast.Txn{}, s.err
	}
	return meta.Join(s.with...), nil
}

// succeeded reports whether all requests are done; otherwise the operation waits.
func (s *step) succeeded(replies []Reply) bool {
	s.waiting = unfinished(replies)
	return s.waiting == ""
}

// Decide returns the transaction that follows from the replies to Requests, which was
// given op and maybe an older view. waiting says that the next step should follow after a
// pause.
func Decide(v *meta.View, nowMs uint64, op *meta.Rescale, replies []Reply) (txn broadcast.Txn, waiting bool, err error) {
	if now := v.Operation(op.ID); now == nil || now.Revision != op.Revision {
		return broadcast.Txn{}, false, nil
	}
	s := newStep(v, op)
	switch op.Phase {
	case meta.PhaseAdmit, meta.PhaseJoin, meta.PhaseLeave:
		s.stepNode(replies)
	case meta.PhaseMove:
		s.stepMoves(replies)
	case meta.PhaseVoters:
		if s.succeeded(replies) {
			s.phase = meta.PhaseDone
		}
	default:
		s.stepRanges(replies)
	}
	txn, err = s.txn(nowMs)
	return txn, s.waiting != "" && op.Phase != meta.PhaseFreeze, err // a failed freeze is thawed at once
}

// fail ends an operation that holds nothing half done.
func (s *step) fail(why string) {
	s.phase, s.waiting = meta.PhaseFailed, why
	if drains(s.op.Kind) && !s.spec.WasDraining {
		s.also(meta.SetNodeStateTxn(s.v, s.spec.Node, meta.NodeMember))
	}
	if s.op.Kind == meta.OperationReplication {
		s.also(meta.SetReplicationTxn(s.v, s.spec.OldReplication))
	}
}

// Abort gives an operation up. What it has begun is undone by its next steps.
func Abort(v *meta.View, nowMs, id uint64, why string) (broadcast.Txn, error) {
	op := v.Rescale(id)
	switch {
	case op == nil:
		return broadcast.Txn{}, refuse(base.ErrNotFound, "operation", "there is no rescale operation %d; see keelctl operation list", id)
	case op.Aborted != "":
		return broadcast.Txn{}, nil
	case op.Finished():
		return broadcast.Txn{}, refuse(base.ErrConflict, "operation", "operation %d has already ended (%s)", id, op.Phase)
	}
	s := newStep(v, op)
	s.spec.Aborted = why
	possible := true
	switch op.Phase {
	case meta.PhaseAdmit, meta.PhaseJoin:
		s.abortAdmission()
	case meta.PhaseMove:
		possible = s.abortMoves()
	case meta.PhaseFreeze, meta.PhaseThaw:
		s.phase = meta.PhaseThaw
	case meta.PhasePrepare, meta.PhaseCheckpoint, meta.PhaseLeave, meta.PhaseVoters:
		s.fail(why)
	default:
		possible = false
	}
	if !possible {
		return broadcast.Txn{}, refuse(base.ErrConflict, "operation",
			"operation %d (%s) is past the point where it can be aborted; let it finish (keelctl operation watch %d), then reverse it", id, op.Kind, id)
	}
	return s.txn(nowMs)
}

func refuse(cause *base.Sentinel, field, format string, args ...any) error {
	return &base.Error{Cause: cause, Field: field, Ordinal: -1, Hint: fmt.Sprintf(format, args...)}
}

// holder returns the running operation, other than the given one, that holds a shard.
func holder(v *meta.View, shard base.GroupID, except uint64) *meta.Rescale {
	for _, r := range v.RunningRescales() {
		if r.ID != except && r.Holds(shard) {
			return r
		}
	}
	return nil
}
