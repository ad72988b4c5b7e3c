package scripted

import (
	"bytes"
	"errors"
	"slices"

	"github.com/keelstate/keelstate/api/apierr"
	pb "github.com/keelstate/keelstate/api/keelstatepb"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Session is what the shards know of a session. They keep it by key group, so it follows splits and merges.
type Session struct {
	Ended    bool
	Renewals int

	leaseMs      uint32
	last, floor  [KeyGroups]uint64
	sent         map[place]string // the key and value
	executed     map[place]bool
	lastNonKeyed uint64
}

// place names one mutation of a session.
type place struct {
	sequence uint64
	ordinal  uint32
}

func placeOf(q *pb.WriteRequest, i int) place {
	if q.GetRoute() {
		return place{q.GetSequence(), uint32(i)}
	}
	return place{q.GetSequence(), q.Mutations[i].GetOrdinal()}
}

// ValueOf returns the value that a mutation puts or appends.
func ValueOf(m *pb.Mutation) string {
	return string(m.GetValue()) + string(bytes.Join(m.GetElements(), nil))
}

// checkLocked notes the rules that a request breaks by itself.
func (c *Cluster) checkLocked(q *pb.WriteRequest) {
	switch {
	case q.GetRoute() && q.GetShard()|q.GetEpoch()|q.GetPrevious()|q.GetFloor() != 0:
		c.violatedLocked("Q2: a routed write has a shard, epoch, previous or floor")
	case (q.GetSession() == 0) != (q.GetSequence() == 0):
		c.violatedLocked("S2: a write has session %d and sequence %d", q.GetSession(), q.GetSequence())
	case q.GetFloor() > q.GetSequence() || q.GetPrevious() >= max(q.GetSequence(), 1):
		c.violatedLocked("B2: sequence %d has floor %d and previous %d",
			q.GetSequence(), q.GetFloor(), q.GetPrevious())
	}
	for i, m := range q.GetMutations() {
		if q.GetRoute() && !bytes.Equal(m.GetKey(), q.Mutations[0].GetKey()) {
			c.violatedLocked("Q2: a routed write has several keys")
		}
		if s := c.Sessions[q.GetSession()]; s != nil {
			at, content := placeOf(q, i), string(m.GetKey())+"="+ValueOf(m)
			if before, used := s.sent[at]; used && before != content {
				c.violatedLocked("S2: sequence %d, ordinal %d was %.40q and is now %.40q",
					at.sequence, at.ordinal, before, content)
			}
			s.sent[at] = content
		}
	}
}

func (c *Cluster) tokenLocked(shard uint64) *pb.Token {
	return &pb.Token{Shard: max(shard, 1), Incarnation: c.Incarnation, Sequence: uint64(len(c.applied)),
		Barrier: c.Barrier}
}

func (c *Cluster) resultLocked(q *pb.WriteRequest, err error) *pb.WriteResult {
	r := &pb.WriteResult{Tag: q.GetTag()}
	if err != nil {
		r.Error = apierr.ToDetail(err)
	}
	if err == nil || errors.Is(err, base.ErrPrecondition) { // the state machine refuses, with a position
		r.Token = c.tokenLocked(q.GetShard())
	}
	return r
}

type addressed interface {
	GetRoute() bool
	GetShard() uint64
	GetEpoch() uint64
	GetIncarnation() uint64
}

// rangeLocked returns the key groups that this node serves for a request.
func (n *Node) rangeLocked(q addressed, exactIncarnation bool) (*pb.Range, error) {
	c := n.cluster
	shards := c.TopologyLocked().GetShards()
	i := slices.IndexFunc(shards, func(s *pb.Shard) bool { return s.GetId() == q.GetShard() })
	switch {
	case q.GetIncarnation() != c.Incarnation && (!q.GetRoute() || exactIncarnation || q.GetIncarnation() > 0):
		return nil, base.ErrIncarnation
	case q.GetRoute():
		return &pb.Range{Hi: KeyGroups}, nil
	case i < 0:
		return nil, base.ErrNoSuchShard
	case shards[i].LeaderHint != NodeID(n.index):
		return nil, &base.Error{Cause: base.ErrNotLeader, Ordinal: -1, LeaderHint: base.NodeID(shards[i].LeaderHint)}
	case q.GetEpoch() != c.Epoch:
		return nil, &base.Error{Cause: base.ErrStaleEpoch, Ordinal: -1, Epoch: base.Epoch(c.Epoch)}
	}
	return shards[i].Range, nil
}

// groupsLocked returns the key group of each mutation. A watermark counts for the shard's first.
func (c *Cluster) groupsLocked(q *pb.WriteRequest, shard *pb.Range) (groups []uint32, err error) {
	for _, m := range q.GetMutations() {
		if m.GetState() == 0 || int(m.GetState()) > len(c.declared) {
			return nil, base.ErrUndeclared
		}
		g := keygroup.Group(shard.Lo)
		keyType, err := keygroup.ParseType(c.declared[m.GetState()-1].GetKeyType())
		if err == nil && m.GetOp() != pb.MutationOp_MUTATION_OP_WATERMARK {
			g, err = keygroup.GroupOfKey(keyType, m.GetKey(), KeyGroups)
		}
		if err != nil {
			return nil, base.Invalid("key", err.Error())
		}
		groups = append(groups, uint32(g))
	}
	return groups, nil
}

func (n *Node) applyLocked(q *pb.WriteRequest) *pb.WriteResult {
	c := n.cluster
	fresh, err := n.admitLocked(q)
	for _, m := range fresh {
		c.applied = append(c.applied, ValueOf(m))
		c.values[string(m.GetKey())] = append(c.values[string(m.GetKey())], []byte(ValueOf(m)))
	}
	r := c.resultLocked(q, err)
	r.Replayed = err == nil && len(fresh) == 0
	return r
}

// admitLocked records a request in its session, and returns the mutations that are yet to be applied.
func (n *Node) admitLocked(q *pb.WriteRequest) ([]*pb.Mutation, error) {
	s := n.cluster.Sessions[q.GetSession()]
	if q.GetSession() != 0 && (s == nil || s.Ended) {
		return nil, base.ErrSessionEnded
	}
	shard, err := n.rangeLocked(q, q.GetExactIncarnation())
	if err != nil {
		return nil, err
	}
	groups, err := n.cluster.groupsLocked(q, shard)
	outside := func(g uint32) bool { return g < shard.Lo || g >= shard.Hi }
	switch straddles := slices.ContainsFunc(groups, outside); {
	case err != nil:
		return nil, err
	case straddles && (s == nil || !q.GetAtomic() || outside(slices.Min(groups))):
		n.cluster.violatedLocked("B1: shard %d at its present epoch got the key groups %d", q.GetShard(), groups)
		return nil, base.ErrWrongRange
	case straddles && !s.executed[placeOf(q, 0)]:
		return nil, &base.Error{Cause: base.ErrWrongRange, Field: base.FieldAtomic, Ordinal: -1}
	case straddles:
		return nil, nil
	case s == nil:
		return q.GetMutations(), nil
	}
	return s.admit(q, shard, groups)
}

func (s *Session) admit(q *pb.WriteRequest, shard *pb.Range, groups []uint32) (fresh []*pb.Mutation, _ error) {
	floor := q.GetFloor()
	if q.GetRoute() {
		floor = q.GetSequence()
	}
	for g := shard.Lo; g < shard.Hi; g++ {
		s.floor[g] = max(s.floor[g], floor)
	}
	for i, g := range groups {
		switch executed := s.executed[placeOf(q, i)]; {
		case q.GetSequence() < s.floor[g], !executed && q.GetSequence() <= s.last[g]:
			return nil, base.ErrSessionForgot
		case !executed:
			fresh = append(fresh, q.Mutations[i])
		}
	}
	if len(fresh) > 0 && q.GetPrevious() > slices.Max(s.last[shard.Lo:shard.Hi]) {
		return nil, base.ErrSessionOrder
	}
	for i, g := range groups {
		s.executed[placeOf(q, i)], s.last[g] = true, max(s.last[g], q.GetSequence())
	}
	return fresh, nil
}
