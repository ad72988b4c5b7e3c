package rescale

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/broadcast/meta"
	"github.com/keelstate/keelstate/internal/base"
)

// Shards much smaller and quieter than this weigh the same, so noise moves nothing.
const (
	notableBytes = 64 << 20
	notableOps   = 1000
)

// layout is a placement that a plan changes move by move.
type layout struct {
	v     *meta.View
	facts *Facts
	// targets are the nodes that can take replicas; idle the shards that can move.
	targets []base.NodeID
	idle    []base.GroupID
	shards  map[base.GroupID]*placed
	// held and led are the summed weights by node.
	held, led map[base.NodeID]float64
}

type placed struct {
	nodes  []base.NodeID
	leader base.NodeID
	// weight is 1, plus the shard's bytes and operations relative to the mean shard's.
	weight float64
}

func newLayout(v *meta.View, facts *Facts) *layout {
	l := &layout{v: v, facts: facts, shards: map[base.GroupID]*placed{}, held: map[base.NodeID]float64{}, led: map[base.NodeID]float64{}}
	running := v.RunningRescales()
	for _, n := range v.Nodes() {
		if n.State == meta.NodeMember && facts.Up[n.ID] && !slices.ContainsFunc(running, func(r *meta.Rescale) bool { return r.Node == n.ID }) {
			l.targets = append(l.targets, n.ID)
		}
	}
	all := v.Shards()
	var bytes, ops float64
	for _, rec := range all {
		bytes += float64(facts.Shards[rec.ID].Bytes) / float64(len(all))
		ops += facts.Shards[rec.ID].Ops / float64(len(all))
	}
	for _, rec := range all {
		f := facts.Shards[rec.ID]
		s := &placed{nodes: nodesOf(rec), leader: rec.PreferredLeader, weight: 1 + float64(f.Bytes)/max(bytes, notableBytes) + f.Ops/max(ops, notableOps)}
		l.shards[rec.ID] = s
		l.led[s.leader] += s.weight
		for _, n := range s.nodes {
			l.held[n] += s.weight
		}
		if !slices.ContainsFunc(running, func(r *meta.Rescale) bool { return r.Holds(rec.ID) }) {
			l.idle = append(l.idle, rec.ID)
		}
	}
	return l
}

func (l *layout) move(id base.GroupID, from, to base.NodeID) meta.Move {
	s := l.shards[id]
	s.nodes[slices.Index(s.nodes, from)] = to
	l.held[from] -= s.weight
	l.held[to] += s.weight
	if s.leader == from {
		l.lead(id, to)
	}
	return meta.Move{Shard: id, From: from, To: to, Bytes: l.facts.Shards[id].Bytes}
}

func (l *layout) lead(id base.GroupID, to base.NodeID) meta.Move {
	s := l.shards[id]
	m := meta.Move{Shard: id, From: s.leader, To: to, LeaderOnly: true}
	l.led[s.leader] -= s.weight
	l.led[to] += s.weight
	s.leader = to
	return m
}

// crowding is how many more replicas of the shard the moved one would share its zone
// with. A node without a zone is a zone of its own.
func (l *layout) crowding(id base.GroupID, from, to base.NodeID) int {
	more := 0
	for _, n := range l.shards[id].nodes {
		zone := l.v.Node(n).Zone
		if n == from || zone == "" {
			continue
		}
		if zone == l.v.Node(to).Zone {
			more++
		}
		if zone == l.v.Node(from).Zone {
			more--
		}
	}
	return more
}

// bestSource prefers, within the zones' limits, a node that is down or draining, and
// then the fullest.
func (l *layout) bestSource(id base.GroupID, to base.NodeID) base.NodeID {
	usable := func(n base.NodeID) int { return min(slices.Index(l.targets, n), 0) }
	return slices.MinFunc(l.shards[id].nodes, func(a, b base.NodeID) int {
		return cmp.Or(l.crowding(id, a, to)-l.crowding(id, b, to), usable(a)-usable(b), cmp.Compare(l.held[b], l.held[a]))
	})
}

// bestTarget is the emptiest node of the least used zone; empty if there is none.
func (l *layout) bestTarget(id base.GroupID, from base.NodeID) base.NodeID {
	free := slices.DeleteFunc(slices.Clone(l.targets), func(n base.NodeID) bool { return slices.Contains(l.shards[id].nodes, n) })
	if len(free) == 0 {
		return ""
	}
	return slices.MinFunc(free, func(a, b base.NodeID) int {
		return cmp.Or(l.crowding(id, from, a)-l.crowding(id, from, b), cmp.Compare(l.held[a], l.held[b]))
	})
}

// evacuate moves every idle shard off a node.
func (l *layout) evacuate(node base.NodeID) (moves []meta.Move, warnings []string, err error) {
	for _, id := range l.idle {
		if !slices.Contains(l.shards[id].nodes, node) {
			continue
		}
		to := l.bestTarget(id, node)
		if to == "" {
			return nil, nil, refuse(base.ErrPrecondition, "node", "no node that answers can take the replica of %s from %s; start the nodes that are down, or add one", id, node)
		}
		if l.crowding(id, node, to) > 0 {
			warnings = append(warnings, fmt.Sprintf("shard %s will have several replicas in zone %q, because no other zone has a free node", id, l.v.Node(to).Zone))
		}
		moves = append(moves, l.move(id, node, to))
	}
	return moves, warnings, nil
}
