package rescale

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// A move edits the shard's record four times, and the shard's leader follows each edit:
// add the target as a learner, promote it, demote the source, drop it. A move without a
// source makes only the first two edits, and one without a target only the last two.

func (p *planner) move() error {
	rec, err := p.idleShard(p.want.Shard)
	if err != nil {
		return err
	}
	from, to := p.want.From, p.want.Node
	if err := p.usable(to); err != nil {
		return err
	}
	if from == "" {
		from = p.layout.bestSource(rec.ID, to)
	}
	switch {
	case rec.On(to) != nil:
		return refuse(base.ErrConflict, "to", "node %s already has a replica of %s; choose a node other than %v", to, rec.ID, nodesOf(rec))
	case rec.On(from) == nil:
		return refuse(base.ErrInvalid, "from", "node %q has no replica of %s; choose one of %v", from, rec.ID, nodesOf(rec))
	case p.layout.crowding(rec.ID, from, to) > 0:
		return refuse(base.ErrPrecondition, "to", "zone %q of node %s already has a replica of %s; move that one, or choose another zone", p.v.Node(to).Zone, to, rec.ID)
	}
	p.Spec.Left, p.Spec.Moves = rec.ID, []meta.Move{p.layout.move(rec.ID, from, to)}
	p.Summary = fmt.Sprintf("move the replica of %s from %s to %s", rec.ID, from, to)
	return nil
}

func (s *step) stepMoves(replies []Reply) {
	switch {
	case s.spec.Moving:
		s.continueMove(replies[0])
	case s.spec.Aborted != "" && len(s.spec.Suspended) > 0:
		s.resume(0)
		s.abortMoves()
	case s.spec.Aborted != "":
		s.fail(s.spec.Aborted)
	case s.spec.Next < len(s.spec.Moves):
		s.beginMove(s.spec.Moves[s.spec.Next], replies)
	case len(s.spec.Suspended) > 0:
		s.retrySuspended(replies[0], replies[1:])
	case drains(s.op.Kind):
		s.finishDrain(replies)
	case s.op.Kind == meta.OperationReplication:
		s.finishReplication(replies)
	case s.op.Kind == meta.OperationMerge:
		s.phase = meta.PhasePrepare
	default:
		s.phase = meta.PhaseDone
	}
}

// replan returns what is left to do for an operation that replans, and why some of it has to wait.
func (s *step) replan(facts *Facts) (moves []meta.Move, stuck []error) {
	l := newLayout(s.v, facts)
	if !drains(s.op.Kind) {
		return l.resize(s.spec.Replication, !s.spec.Automatic)
	}
	moves, _, stuck = l.evacuate(s.spec.Node, s.spec.Reduce)
	return moves, stuck
}

// addMoves continues an operation that has made all its moves. The record forgets those if they are many.
func (s *step) addMoves(moves []meta.Move) {
	if len(s.spec.Moves) >= maxMoves {
		s.spec.Moves, s.spec.Next = nil, 0
	}
	s.spec.Moves = slices.Concat(s.spec.Moves, moves)
}

func (s *step) skipMove() {
	s.spec.Moves = slices.Delete(slices.Clone(s.spec.Moves), s.spec.Next, s.spec.Next+1)
}

// beginMove has the confirmation of the shard's leader in replies, if the operation replans.
func (s *step) beginMove(m meta.Move, replies []Reply) {
	if other := holder(s.v, m.Shard, s.op.ID); other != nil {
		s.waiting = fmt.Sprintf("shard %s is busy with operation %d", m.Shard, other.ID)
	} else if why := unfinished(replies); why != "" {
		s.waiting = fmt.Sprintf("shard %s moves later: %s", m.Shard, why)
	}
	if s.waiting != "" {
		if replans(s.op.Kind) {
			s.skipMove()
		}
		return
	}
	rec := s.v.Shard(m.Shard)
	switch possible := rec != nil && s.possible(rec, m); {
	case !possible && s.spec.Left != 0:
		s.fail(fmt.Sprintf("the replicas of %s cannot change as planned, because a node has been drained or removed; run the command again", m.Shard))
	case !possible: // another operation came first
		s.skipMove()
	case m.LeaderOnly:
		s.spec.Moving = true
		s.also(meta.UpdateReplicasTxn(s.v, rec.ID, rec.Replicas, m.To))
	case m.To == "":
		s.spec.Moving = true
		s.also(rec.Unchanged(), nil)
	default:
		s.spec.Moving = true
		generation := rec.MaxGeneration + 1
		learner := meta.Replica{Node: m.To, Generation: generation, ReplicaID: base.MakeReplicaID(m.To, generation), Role: meta.RoleLearner}
		s.also(meta.UpdateReplicasTxn(s.v, rec.ID, append(slices.Clone(rec.Replicas), learner), rec.PreferredLeader))
	}
}

// possible reports whether a planned move still fits the shard.
func (s *step) possible(rec *meta.Shard, m meta.Move) bool {
	surplus := len(rec.Replicas) - s.v.Cluster().Replication
	merges := s.op.Kind == meta.OperationMerge // it follows the other shard, not the replication
	switch {
	case m.To == "":
		return rec.On(m.From) != nil && len(rec.Replicas) > 1 && (surplus > 0 || merges || s.spec.Reduce)
	case s.v.Node(m.To).State != meta.NodeMember || (rec.On(m.To) != nil) != m.LeaderOnly:
		return false
	case m.LeaderOnly:
		return true
	case m.From == "":
		return surplus < 0 || merges
	}
	return rec.On(m.From) != nil
}

func (s *step) continueMove(reply Reply) {
	m := s.spec.Moves[s.spec.Next]
	if m.LeaderOnly { // if this transfer failed, the shard's leader repeats it by itself
		s.endMove()
		return
	}
	if s.spec.Reversed {
		m.From, m.To = m.To, m.From
	}
	if !s.succeeded([]Reply{reply}) {
		s.suspendWithoutQuorum(reply.Facts)
		return
	}
	rec := *s.v.Shard(m.Shard)
	rec.Replicas = slices.Clone(rec.Replicas)
	from, to := rec.On(m.From), rec.On(m.To)
	switch {
	case reply.Record != rec.Revision:
		s.waiting = fmt.Sprintf("the replicas of %s have changed", rec.ID)
	case to != nil && to.Role == meta.RoleLearner && slices.Contains(reply.Current, to.ReplicaID):
		to.Role = meta.RoleVoter
	case to != nil && (from == nil || from.Role == meta.RoleVoter) && !slices.Contains(reply.Voters, to.ReplicaID):
		s.waiting = fmt.Sprintf("the replica of %s on node %s is catching up", rec.ID, m.To)
		if slices.Contains(reply.Silent, to.ReplicaID) {
			s.waiting = fmt.Sprintf("the replica of %s on node %s does not answer yet; if the node is down, start it or abort the operation", rec.ID, m.To)
		}
	case from == nil:
		s.endMove()
	case from.Role == meta.RoleVoter && (to != nil || s.spec.Reversed || othersAreQuorum(&rec, from, reply)):
		if from.Role = meta.RoleLearner; rec.PreferredLeader == m.From {
			rec.PreferredLeader = cmp.Or(m.To, rec.Voters()[0])
		}
	case from.Role == meta.RoleVoter, slices.Contains(reply.Voters, from.ReplicaID):
		s.waiting = fmt.Sprintf("the replica of %s on node %s keeps its vote until the others are a quorum", rec.ID, m.From)
	case s.uploads(rec.ID, m.From) && slices.Contains(reply.Current, from.ReplicaID):
		s.waiting = fmt.Sprintf("node %s is uploading %s for a checkpoint", m.From, rec.ID)
	case to == nil:
		s.endMove()
		s.also(meta.DropReplicaTxn(s.v, rec.ID, m.From))
		return
	default:
		rec.Replicas = slices.DeleteFunc(rec.Replicas, func(r meta.Replica) bool { return r.Node == m.From })
		s.endMove()
	}
	s.also(meta.UpdateReplicasTxn(s.v, rec.ID, rec.Replicas, rec.PreferredLeader))
}

// othersAreQuorum reports whether a shard can do without a voter that has no successor (RS4).
func othersAreQuorum(rec *meta.Shard, leaving *meta.Replica, reply Reply) bool {
	working := 0
	for _, r := range rec.Replicas {
		if r.Node != leaving.Node && slices.Contains(reply.Voters, r.ReplicaID) && !slices.Contains(reply.Silent, r.ReplicaID) {
			working++
		}
	}
	return 2*working > len(rec.Voters())-1
}

// uploads reports whether the running checkpoint still needs a node's replica.
func (s *step) uploads(shard base.GroupID, node base.NodeID) bool {
	c := s.v.RunningCheckpoint()
	if c == nil {
		return false
	}
	part := s.v.CheckpointShard(c.Number, shard)
	return part != nil && part.Uploader == node && part.State != meta.CheckpointShardUploaded
}

func (s *step) endMove() {
	if !s.spec.Reversed {
		s.spec.Next++
	}
	s.spec.Moving, s.spec.Reversed = false, false
}

// abortMoves reverses the move that has begun, unless its source is being demoted.
func (s *step) abortMoves() (possible bool) {
	if !s.spec.Moving || s.spec.Moves[s.spec.Next].LeaderOnly {
		s.endAbort()
		return true
	}
	m := s.spec.Moves[s.spec.Next]
	rec := s.v.Shard(m.Shard)
	if m.To == "" && rec.On(m.From).Role == meta.RoleVoter { // nothing has changed yet
		s.spec.Moving = false
		s.endAbort()
		return true
	}
	s.spec.Reversed = m.From == "" || rec.On(m.From).Role == meta.RoleVoter
	s.also(rec.Unchanged(), nil)
	return s.spec.Reversed || s.op.Kind != meta.OperationMove
}

// endAbort ends an aborted operation, unless it has suspended moves to reverse.
func (s *step) endAbort() {
	if len(s.spec.Suspended) == 0 {
		s.fail(s.spec.Aborted)
	}
}
