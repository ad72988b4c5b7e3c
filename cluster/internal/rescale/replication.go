package rescale

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Changing the number of replicas. The cluster's record gets the new number when the
// operation starts, so every other plan already aims at it.

func (p *planner) setReplication() error {
	if err := p.v.RequireVersion(meta.Version4, "changing the replication"); err != nil {
		return err
	}
	want, have := p.want.Replication, p.v.Cluster().Replication
	if err := p.checkReplication(want); err != nil {
		return err
	}
	for _, op := range p.v.RunningRescales() {
		if op.Kind != meta.OperationReplication {
			continue
		}
		if p.want.Automatic || op.Replication != want || op.Aborted != "" {
			return busy("the cluster", op.Operation)
		}
		p.phase, p.Operation, p.Spec = "", op.ID, op.RescaleSpec
		p.Summary = fmt.Sprintf("operation %d is already bringing the shards to a replication of %d", op.ID, want)
		return nil
	}
	moves, stuck := p.layout.resize(want, !p.want.Automatic)
	if len(stuck) > 0 && !p.want.Automatic {
		return stuck[0]
	}
	p.Spec.Replication, p.Spec.OldReplication, p.Spec.Moves = want, have, moves
	if want == have && len(moves) == 0 && (p.want.Automatic || len(busyShards(p.v, "")) == 0) {
		p.phase, p.Summary = "", fmt.Sprintf("the replication is already %d", want)
		return nil
	}
	added := len(slices.DeleteFunc(slices.Clone(moves), func(m meta.Move) bool { return m.To == "" }))
	p.Summary = fmt.Sprintf("change the replication from %d to %d", have, want)
	if want == have {
		p.Summary = fmt.Sprintf("bring all shards to the replication of %d", want)
	}
	p.Summary += fmt.Sprintf(" (replicas to add: %d, to drop: %d)", added, len(moves)-added)
	p.Warnings = slices.Concat(replicationWarnings(want), p.layout.zoneWarnings(), busyShards(p.v, ""))
	if len(moves) >= maxMoves {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the plan lists the first %d changes; the operation plans the others later", len(moves)))
	}
	return p.also(meta.SetReplicationTxn(p.v, want))
}

func (p *planner) checkReplication(want int) error {
	members, remedy := 0, "add nodes first (keelctl node add)"
	for _, n := range p.v.Nodes() {
		if n.State == meta.NodeMember {
			members++
		}
		if n.State == meta.NodeDraining {
			remedy = fmt.Sprintf("add nodes first (keelctl node add), or use the drained one again (keelctl node drain %s --undo)", n.ID)
		}
	}
	switch {
	case want < 1:
		return refuse(base.ErrInvalid, "replication", "a shard needs at least one replica; give a number from 1 to %d", members)
	case want > members && !p.want.Automatic:
		return refuse(base.ErrPrecondition, "replication", "a replication of %d needs %d nodes, and only %d can take replicas; %s", want, want, members, remedy)
	}
	return nil
}

func replicationWarnings(replication int) []string {
	switch {
	case replication == 1:
		return []string{"with one replica, the loss of a disk loses the data of its shards"}
	case replication == 2:
		return []string{"with two replicas, a shard stops while either of its nodes is down; three survive one failure"}
	case replication%2 == 0:
		return []string{fmt.Sprintf("%d replicas survive no more failures than %d", replication, replication-1)}
	}
	return nil
}

// resize gives the idle shards more replicas, or with shrink also fewer. stuck says why
// some cannot get the wanted number. The moves of one shard follow each other, which keeps
// the time with an even number of voters short.
func (l *layout) resize(want int, shrink bool) (moves []meta.Move, stuck []error) {
	for _, id := range l.idle {
		s := l.shards[id]
		if len(s.nodes) == want || len(s.nodes) > want && !shrink || len(moves) >= maxMoves {
			continue
		}
		if err := hasQuorum(l.v.Shard(id), l.facts); err != nil {
			stuck = append(stuck, err)
			continue
		}
		for len(s.nodes) > want {
			moves = append(moves, l.drop(id, l.mostDispensable(id)))
		}
		for len(s.nodes) < want {
			to := l.bestTarget(id, "")
			if to == "" {
				stuck = append(stuck, refuse(base.ErrPrecondition, "node", "shard %s can get only %d of %d replicas, because no other node answers and is idle; "+
					"start the nodes that are down, wait for their operations, undo a drain (keelctl node drain ID --undo), or add a node (keelctl node add)", id, len(s.nodes), want))
				break
			}
			moves = append(moves, l.add(id, to))
		}
	}
	return moves, stuck
}

// mostDispensable is a replica that does not work, or else one on a draining node, in the
// most used zone, or on the fullest node.
func (l *layout) mostDispensable(id base.GroupID) base.NodeID {
	s := l.shards[id]
	among := func(nodes []base.NodeID, n base.NodeID) int { return min(slices.Index(nodes, n), 0) }
	voting, leader := l.facts.Shards[id].Voting, []base.NodeID{s.leader}
	return slices.MinFunc(s.nodes, func(a, b base.NodeID) int {
		return cmp.Or(among(voting, a)-among(voting, b), among(l.targets, a)-among(l.targets, b),
			l.crowding(id, a, "")-l.crowding(id, b, ""), cmp.Compare(l.held[b], l.held[a]), among(leader, a)-among(leader, b))
	})
}

// finishReplication plans again for the shards that were busy or have been split off since.
// An automatic repair does what it can and ends; the policy starts the next.
func (s *step) finishReplication(replies []Reply) {
	if !s.succeeded(replies) {
		return
	}
	moves, stuck := s.replan(replies[0].Facts)
	switch waits := append(hints(stuck), busyShards(s.v, "")...); {
	case len(moves) > 0:
		s.addMoves(moves)
	case len(waits) > 0 && !s.spec.Automatic:
		s.waiting = strings.Join(waits, "; ")
	default:
		s.phase = meta.PhaseVoters
	}
}
