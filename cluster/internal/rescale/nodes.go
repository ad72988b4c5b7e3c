package rescale

import (
	"fmt"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Nodes that join and leave.

func (p *planner) add() error {
	p.phase, p.Spec.Node, p.Spec.RaftAddr, p.Spec.Disk = meta.PhaseAdmit, p.want.Node, p.want.RaftAddr, p.want.Disk
	p.Summary = fmt.Sprintf("add node %s at %s", p.want.Node, p.want.RaftAddr)
	return p.also(meta.JoinNodeTxn(p.v, p.want.Node, p.want.RaftAddr))
}

func (p *planner) replace() error {
	return refuse(base.ErrUnsupported, "kind", "this build cannot replace a node")
}

func (s *step) stepNode(replies []Reply) {
	switch {
	case !s.succeeded(replies):
	case s.phase == meta.PhaseAdmit:
		s.phase = meta.PhaseJoin
	case s.op.Kind == meta.OperationRemove:
		s.phase = meta.PhaseDone
		s.also(meta.SetNodeStateTxn(s.v, s.spec.Node, meta.NodeRemoved))
	default:
		s.phase = meta.PhaseDone
	}
}

func (s *step) abortAdmission() {
	s.fail(s.spec.Aborted)
	s.also(meta.SetNodeStateTxn(s.v, s.spec.Node, meta.NodeRemoved))
}
