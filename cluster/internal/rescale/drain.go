package rescale

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

func drains(kind string) bool { return kind == meta.OperationDrain || kind == meta.OperationRemove }

func (p *planner) drain() error {
	if rec := p.v.Node(p.want.Node); rec != nil && rec.State == meta.NodeRemoved && p.want.Kind == meta.OperationRemove {
		p.phase, p.Summary = "", fmt.Sprintf("node %s is already removed", rec.ID)
		return nil
	}
	node, err := p.idleNode(p.want.Node)
	if err != nil {
		return err
	}
	for _, op := range p.v.RunningRescales() {
		if !p.facts.Up[node.ID] && op.Aborted == "" && Needs(p.v, op, node.ID) {
			return refuse(base.ErrConflict, "operation", "operation %d (%s) waits for node %s; abort it first: keelctl operation abort %d", op.ID, op.Kind, node.ID, op.ID)
		}
	}
	members, up := 0, 0
	remedy := fmt.Sprintf("give this one a new disk (keelctl node replace %s)", node.ID)
	for _, other := range p.v.Nodes() {
		if other.State == meta.NodeDraining && other.ID != node.ID {
			remedy = fmt.Sprintf("use the drained one again (keelctl node drain %s --undo)", other.ID)
		}
		if other.State == meta.NodeMember && other.ID != node.ID {
			if members++; p.facts.Up[other.ID] {
				up++
			}
		}
	}
	switch need := p.v.Cluster().Replication; {
	case members < need:
		return refuse(base.ErrPrecondition, "node", "without %s, %d nodes would be left for a replication factor of %d; add a node first (keelctl node add), or %s",
			node.ID, members, need, remedy)
	case 2*up <= members:
		return refuse(base.ErrPrecondition, "node", "without %s, only %d of %d nodes would answer, which is no quorum; bring the others back or remove them first", node.ID, up, members)
	}
	for _, rec := range p.v.Shards() {
		if err := p.hasQuorum(rec); err != nil && rec.On(node.ID) != nil {
			return err
		}
	}
	if p.Spec.Moves, p.Warnings, err = p.layout.evacuate(node.ID); err != nil {
		return err
	}
	p.Warnings = append(p.Warnings, busyShardsOf(p.v, node.ID)...)
	p.Spec.Node, p.Spec.WasDraining = node.ID, node.State == meta.NodeDraining
	p.Summary = fmt.Sprintf("move all replicas off node %s", node.ID)
	if p.want.Kind == meta.OperationRemove {
		p.Summary += " and remove it from the cluster"
	}
	return p.also(meta.SetNodeStateTxn(p.v, node.ID, meta.NodeDraining))
}

func busyShardsOf(v *meta.View, node base.NodeID) (texts []string) {
	for _, rec := range v.Shards() {
		if op := holder(v, rec.ID, 0); op != nil && rec.On(node) != nil {
			texts = append(texts, fmt.Sprintf("shard %s moves after operation %d (%s) has finished or was aborted", rec.ID, op.ID, op.Kind))
		}
	}
	return texts
}

func (p *planner) undrain() error {
	node, err := p.idleNode(p.want.Node)
	if err != nil {
		return err
	}
	if node.State != meta.NodeDraining {
		p.phase, p.Summary = "", fmt.Sprintf("node %s is not drained", node.ID)
		return nil
	}
	p.phase, p.Spec.Node, p.Summary = meta.PhaseDone, node.ID, fmt.Sprintf("let node %s take replicas again", node.ID)
	return p.also(meta.SetNodeStateTxn(p.v, node.ID, meta.NodeMember))
}

// finishDrain plans again for the replicas that other operations have put on the node.
func (s *step) finishDrain(replies []Reply) {
	if !slices.ContainsFunc(s.v.Shards(), func(rec *meta.Shard) bool { return rec.On(s.spec.Node) != nil }) {
		s.phase = meta.PhaseLeave
		return
	}
	if !s.succeeded(replies) {
		return
	}
	moves, _, err := newLayout(s.v, replies[0].Facts).evacuate(s.spec.Node)
	switch {
	case err != nil:
		s.waiting = err.Error()
	case len(moves) == 0:
		s.waiting = strings.Join(busyShardsOf(s.v, s.spec.Node), "; ")
	default:
		s.spec.Moves = slices.Concat(s.spec.Moves, moves)
	}
}
