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
	for _, rec := range p.v.Shards() {
		if hasQuorum(rec, p.facts) != nil {
			p.Warnings = append(p.Warnings, fmt.Sprintf("shard %s has no quorum and is left out", rec.ID))
		}
	}
	l := p.layout
	l.idle = slices.DeleteFunc(l.idle, func(id base.GroupID) bool { return hasQuorum(p.v.Shard(id), p.facts) != nil })
	p.resizeShards()
	resized := len(p.Spec.Moves)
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
	if resized > 0 {
		p.Summary = fmt.Sprintf("rebalance (replicas added or dropped: %d, replica moves: %d, leadership transfers: %d)", resized, counts[0], counts[1])
	}
	p.Warnings = append(p.Warnings, l.zoneWarnings()...)
	switch n := len(p.Spec.Moves); {
	case n == 0:
		p.phase, p.Summary = "", "the cluster is balanced"
	case n >= maxMoves:
		p.Warnings = append(p.Warnings, fmt.Sprintf("one rebalance makes at most %d moves; run it again afterwards", maxMoves))
	}
	return nil
}

// resizeShards brings the shards to the cluster's replication, as far as there are nodes.
func (p *planner) resizeShards() {
	want := p.v.Cluster().Replication
	if p.v.Version() >= meta.Version4 {
		var stuck []error
		p.Spec.Moves, stuck = p.layout.resize(want, true)
		p.Warnings = append(p.Warnings, hints(stuck)...)
	} else if slices.ContainsFunc(p.v.Shards(), func(rec *meta.Shard) bool { return len(rec.Replicas) < want }) {
		p.Warnings = append(p.Warnings, fmt.Sprintf("some shards have fewer than %d replicas, and adding replicas needs cluster version %d; run: keelctl cluster upgrade finalize", want, meta.Version4))
	}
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
