package rescale

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Nodes that join and leave.

// GenerationGap skips the generations of the system group that a lost directory may have
// asked for without their reaching the configuration.
const GenerationGap = 100

func (p *planner) add() error {
	id, addr := p.want.Node, p.want.RaftAddr
	if rec := p.v.Node(id); rec == nil || rec.State == meta.NodeRemoved {
		p.Summary = fmt.Sprintf("add node %s at %s", id, addr)
		members := slices.DeleteFunc(slices.Clone(p.v.Nodes()), func(n *meta.Node) bool { return n.State != meta.NodeMember })
		if have := p.v.Cluster().Replication; have < meta.DefaultReplication && len(members)+1 >= meta.DefaultReplication {
			p.Warnings = append(p.Warnings, fmt.Sprintf("the replication stays %d, which survives no failure; afterwards run: keelctl cluster set-replication 3", have))
		}
		return p.bindDisk()
	}
	rec, err := p.idleNode(id)
	switch {
	case err != nil:
		return err
	case !p.facts.Up[id]:
		return refuse(base.ErrConflict, "node", "node %s is already a member and does not answer; start it, or, if its disk is lost, run: keelctl node replace %s=%s", id, id, addr)
	case rec.RaftAddr != addr && newest(p.v, func(r *meta.Rescale) bool { return r.Disk == rec.DiskID && r.RaftAddr == addr }) == nil:
		return refuse(base.ErrConflict, "node", "node %s is already a member and runs at %s; give the new node another --node-id", id, rec.RaftAddr)
	}
	p.phase, p.Summary = "", fmt.Sprintf("node %s is already a member", id)
	return nil
}

// replace does not ask for an idle node or idle shards: other operations may be waiting for it.
func (p *planner) replace() error {
	id := p.want.Node
	if _, err := p.knownNode(id); err != nil {
		return refuse(base.ErrNotFound, "node", "%q is not a node of this cluster; see keelctl node list, or add it with keelctl node add", id)
	}
	if p.facts.Up[id] {
		first := ""
		if slices.ContainsFunc(p.v.Shards(), func(rec *meta.Shard) bool { return rec.On(id) != nil && len(rec.Voters()) <= 2 }) {
			first = fmt.Sprintf("empty it (keelctl node drain %s --reduce), because its shards have no quorum without it, then ", id)
		}
		return refuse(base.ErrPrecondition, "node", "node %s is running on its data directory; to give it another, %sstop it and start it on an empty one first", id, first)
	}
	for _, rec := range p.v.Shards() {
		if rec.On(id) == nil {
			continue
		}
		if hasQuorum(rec, p.facts) != nil {
			return p.cannotRebuild(rec)
		}
		p.Spec.Moves = append(p.Spec.Moves, meta.Move{Shard: rec.ID, From: id, To: id, Bytes: p.facts.Shards[rec.ID].Bytes})
	}
	p.Summary = fmt.Sprintf("rebuild node %s on the empty data directory at %s", id, p.want.RaftAddr)
	return p.bindDisk()
}

// cannotRebuild refuses to replace a node without which a shard has no quorum.
func (p *planner) cannotRebuild(rec *meta.Shard) error {
	id := p.want.Node
	away := slices.DeleteFunc(rec.Voters(), func(n base.NodeID) bool { return slices.Contains(p.facts.Shards[rec.ID].Voting, n) })
	first := fmt.Sprintf("start the others of %v first", nodesOf(rec))
	if len(rec.Voters()) <= 2 {
		first = fmt.Sprintf("if its old disk still works, start it on that and empty it first (keelctl node drain %s --reduce)", id)
	}
	return refuse(base.ErrPrecondition, "node", "shard %s has no quorum without node %s, so it cannot be rebuilt; %s; if the disks of %v are lost for good, stop those nodes and run: %s",
		rec.ID, id, first, away, RecoverCommand(away))
}

func (p *planner) bindDisk() error {
	p.phase, p.Spec.Node, p.Spec.RaftAddr, p.Spec.Disk = meta.PhaseAdmit, p.want.Node, p.want.RaftAddr, p.want.Disk
	start := meta.NodeRejoin{SystemGeneration: 1}
	if old := p.v.Node(p.want.Node); old != nil {
		start.Epoch = max(old.Rejoin.Epoch, p.want.Used.Epoch) + 1
		start.SystemGeneration = max(old.Rejoin.SystemGeneration, p.want.Used.SystemGeneration) + GenerationGap
	}
	return p.also(meta.BindDiskTxn(p.v, meta.Node{ID: p.want.Node, DiskID: p.want.Disk, RaftAddr: p.want.RaftAddr, Rejoin: start}))
}

func (s *step) stepNode(replies []Reply) {
	rec := s.v.Node(s.spec.Node)
	switch {
	case s.spec.Disk != "" && (rec.DiskID != s.spec.Disk || rec.State == meta.NodeRemoved):
		s.fail(fmt.Sprintf("another operation has replaced or removed node %s", rec.ID))
	case !s.succeeded(replies):
	case s.phase == meta.PhaseAdmit:
		s.phase = meta.PhaseJoin
	case s.op.Kind == meta.OperationAdd && s.phase == meta.PhaseLeave:
		s.fail(s.spec.Aborted)
		s.also(meta.SetNodeStateTxn(s.v, rec.ID, meta.NodeRemoved))
	case s.op.Kind == meta.OperationRemove:
		s.phase = meta.PhaseDone
		s.also(meta.SetNodeStateTxn(s.v, rec.ID, meta.NodeRemoved))
	default:
		s.phase = meta.PhaseDone
	}
}

func (s *step) abortAdmission() {
	switch rec := s.v.Node(s.spec.Node); {
	case rec.State == meta.NodeJoining:
		s.fail(s.spec.Aborted)
		s.also(meta.SetNodeStateTxn(s.v, rec.ID, meta.NodeRemoved))
	case s.op.Kind == meta.OperationReplace: // the old disk stays refused
		s.fail(s.spec.Aborted)
	default: // it may vote already
		s.phase = meta.PhaseLeave
		s.also(meta.SetNodeStateTxn(s.v, rec.ID, meta.NodeDraining))
	}
}
