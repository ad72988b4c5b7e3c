package rescale

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

const (
	// A shard moves only between nodes that differ by so many times its weight. Anything
	// above 1 evens them out; the rest keeps changing loads from moving it back (RS5).
	hysteresis = 1.25
	// tolerance is the difference between two nodes, relative to the fuller one, that
	// counts as even.
	tolerance = 0.1
	// maxMoves bounds one rebalance, whose record lists them all.
	maxMoves = 1024
)

func (p *planner) rebalance() error {
	for _, op := range p.v.RunningRescales() {
		if op.Kind == meta.OperationRebalance {
			return busy("the cluster", op.Operation)
		}
	}
	for _, n := range p.v.Nodes() {
		if n.State == meta.NodeMember && !p.facts.Up[n.ID] {
			p.Warnings = append(p.Warnings, fmt.Sprintf("node %s does not answer and is left out", n.ID))
		}
	}
	l := p.layout
	l.idle = slices.DeleteFunc(l.idle, func(id base.GroupID) bool { return p.hasQuorum(p.v.Shard(id)) != nil })
	var counts [2]int
	for i, next := range []func() (meta.Move, bool){l.nextReplica, l.nextLeader} {
		for len(p.Spec.Moves) < maxMoves {
			m, ok := next()
			if !ok {
				break
			}
			p.Spec.Moves = append(p.Spec.Moves, m)
			counts[i]++
		}
	}
	p.Summary = fmt.Sprintf("rebalance (replica moves: %d, leadership transfers: %d)", counts[0], counts[1])
	switch len(p.Spec.Moves) {
	case 0:
		p.phase, p.Summary = "", "the cluster is balanced"
	case maxMoves:
		p.Warnings = append(p.Warnings, fmt.Sprintf("one rebalance makes at most %d moves; run it again afterwards", maxMoves))
	}
	return nil
}

// gain is by how much moving a weight lowers the sum of the squared loads, halved; 0 if
// the move is not worth making.
func gain(from, to, weight float64) float64 {
	if gap := from - to; gap > hysteresis*weight && gap > tolerance*from {
		return weight * (gap - weight)
	}
	return 0
}

// nextReplica makes a move that spreads a shard over more zones, or else the one that
// evens out the nodes most.
func (l *layout) nextReplica() (meta.Move, bool) {
	var best meta.Move
	most := 0.0
	for _, id := range l.idle {
		for _, from := range l.shards[id].nodes {
			to := l.bestTarget(id, from)
			if to == "" || !l.facts.Up[from] {
				continue
			}
			crowding := l.crowding(id, from, to)
			if crowding < 0 {
				return l.move(id, from, to), true
			}
			if g := gain(l.held[from], l.held[to], l.shards[id].weight); crowding == 0 && g > most {
				best, most = meta.Move{Shard: id, From: from, To: to}, g
			}
		}
	}
	if most == 0 {
		return best, false
	}
	return l.move(best.Shard, best.From, best.To), true
}

func (l *layout) nextLeader() (meta.Move, bool) {
	var best meta.Move
	most := 0.0
	for _, id := range l.idle {
		s := l.shards[id]
		for _, to := range s.nodes {
			if g := gain(l.led[s.leader], l.led[to], s.weight); g > most && slices.Contains(l.targets, to) {
				best, most = meta.Move{Shard: id, To: to}, g
			}
		}
	}
	if most == 0 {
		return best, false
	}
	return l.lead(best.Shard, best.To), true
}
