package rescale

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

func drains(kind string) bool { return kind == meta.OperationDrain || kind == meta.OperationRemove }

// replans reports whether an operation looks for more to do after its last move. It can
// then leave out a move that has to wait, and make the others first.
func replans(kind string) bool { return drains(kind) || kind == meta.OperationReplication }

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
	if err := p.checkRest(node.ID); err != nil {
		return err
	}
	moves, warnings, stuck := p.layout.evacuate(node.ID, p.want.Reduce)
	// A drain moves what it can. A removal that cannot end does not start.
	if len(stuck) > 0 && (len(moves) == 0 || p.want.Kind == meta.OperationRemove) {
		return stuck[0]
	}
	p.Warnings = slices.Concat(warnings, hints(stuck), busyShards(p.v, node.ID))
	p.Spec.Moves, p.Spec.Node, p.Spec.WasDraining, p.Spec.Reduce = moves, node.ID, node.State == meta.NodeDraining, p.want.Reduce
	p.Summary = fmt.Sprintf("move all replicas off node %s", node.ID)
	if p.want.Kind == meta.OperationRemove {
		p.Summary += " and remove it from the cluster"
	}
	return p.also(meta.SetNodeStateTxn(p.v, node.ID, meta.NodeDraining))
}

// checkRest refuses to drain a node that the others cannot do without.
func (p *planner) checkRest(node base.NodeID) error {
	members, up, need := 0, 0, p.v.Cluster().Replication
	remedy := fmt.Sprintf("give this one a new disk (keelctl node replace %s)", node)
	if need == 2 {
		remedy = fmt.Sprintf("keep one replica of each shard for now (keelctl node drain %s --reduce)", node)
	}
	for _, other := range p.v.Nodes() {
		if other.State == meta.NodeDraining && other.ID != node {
			remedy = fmt.Sprintf("use the drained one again (keelctl node drain %s --undo)", other.ID)
		}
		if other.State == meta.NodeMember && other.ID != node {
			if members++; p.facts.Up[other.ID] {
				up++
			}
		}
	}
	if p.want.Reduce {
		if err := p.v.RequireVersion(meta.Version4, "dropping replicas"); err != nil {
			return err
		}
	}
	holds := slices.ContainsFunc(p.v.Shards(), func(rec *meta.Shard) bool { return rec.On(node) != nil })
	switch {
	case members == 0, members < need && !p.want.Reduce && (holds || p.v.Node(node).State == meta.NodeMember):
		return refuse(base.ErrPrecondition, "node", "without %s, %d nodes would be left for a replication factor of %d; add a node first (keelctl node add), or %s",
			node, members, need, remedy)
	case 2*up <= members:
		return refuse(base.ErrPrecondition, "node", "without %s, only %d of %d nodes would answer, which is no quorum; bring the others back or remove them first", node, up, members)
	}
	return nil
}

// busyShards names the shards that operations hold: those on a node, or all if it is empty.
func busyShards(v *meta.View, node base.NodeID) (texts []string) {
	running := v.RunningRescales()
	for _, rec := range v.Shards() {
		i := slices.IndexFunc(running, func(r *meta.Rescale) bool { return r.Holds(rec.ID) })
		if i >= 0 && (node == "" || rec.On(node) != nil) {
			texts = append(texts, fmt.Sprintf("shard %s moves after operation %d (%s) has finished or was aborted", rec.ID, running[i].ID, running[i].Kind))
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

// finishDrain plans again for the replicas that were left out, or that other operations have put on the node.
func (s *step) finishDrain(replies []Reply) {
	if !slices.ContainsFunc(s.v.Shards(), func(rec *meta.Shard) bool { return rec.On(s.spec.Node) != nil }) {
		s.phase = meta.PhaseLeave
		return
	}
	if !s.succeeded(replies) {
		return
	}
	if moves, stuck := s.replan(replies[0].Facts); len(moves) > 0 {
		s.addMoves(moves)
	} else {
		s.waiting = strings.Join(append(hints(stuck), busyShards(s.v, s.spec.Node)...), "; ")
	}
}
