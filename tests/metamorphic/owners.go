package metamorphic

import (
	"cmp"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
	"github.com/keelstate/keelstate/keygroup"
	"github.com/keelstate/keelstate/raftfsm"
)

// claim gives a request an ownership, which is mostly that of the owner of its first key group. It turns some
// requests into acquisitions.
func (g *generator) claim(q *raftfsm.Request) {
	var job engine.FamilyID
	for _, d := range g.decls {
		if d.Kind == state.KindJob {
			job = d.ID
		}
	}
	if job == 0 || len(q.Mutations) == 0 || g.oneIn("no ownership", 3) {
		return
	}
	held := g.model.owners[groupID{job, q.Mutations[0].Group}]
	c := &q.Ownership
	*c = owner.Claim{Job: uint32(job), Worker: max(held.Worker, 1), Token: max(held.Token, 1)}
	if g.oneIn("acquire", 8) != (held.Token == 0) {
		g.acquire(q, held)
	} else {
		g.commit(q)
	}
	switch g.uniform("wrong claim", 32) {
	case 28:
		c.Worker++
	case 29:
		c.Token--
	case 30:
		c.Job++
	case 31:
		q.Mutations[len(q.Mutations)-1].Follows++
	}
}

// acquire asks for most of the key groups in use, as a successor, a rival with the same token or the owner itself.
func (g *generator) acquire(q *raftfsm.Request, held owner.Record) {
	c := &q.Ownership
	c.Worker += pick[uint64](g, "worker", 0, 1)
	c.Token += pick[uint64](g, "token", 1, 0)
	c.Step = pick(g, "step", 0, 0, 1, held.Step+2)
	q.Mutations = nil
	for i, key := range g.keys {
		if i == 0 || !g.oneIn("left out", 16) {
			q.Mutations = append(q.Mutations, raftfsm.Mutation{Ordinal: uint32(i), Mutation: state.Mutation{
				State: engine.FamilyID(c.Job), Op: state.OpAcquire, Group: g.groupOf(key),
				Value: []byte(pick(g, "label", "", "w1", "w2"))}})
		}
	}
}

// commit lets the mutations follow the steps of their key groups, with up to two new positions.
func (g *generator) commit(q *raftfsm.Request) {
	c := &q.Ownership
	for range g.uniform("positions", 3) {
		c.Positions = append(c.Positions, g.value(keygroup.Bytes))
	}
	for i := range q.Mutations {
		mu := &q.Mutations[i]
		mu.Follows = g.model.owners[groupID{engine.FamilyID(c.Job), mu.Group}].Step
		mu.Position = uint32(g.uniform("position", max(len(c.Positions), 1)))
		c.Step = max(c.Step, mu.Follows)
	}
	if !g.oneIn("no new step", 16) {
		c.Step++
	}
}

// checkClaim refuses an ownership that does not fit its request.
func (m *Model) checkClaim(q *raftfsm.Request) (ordinal int, err error) {
	c, job := &q.Ownership, engine.FamilyID(q.Ownership.Job)
	switch d := m.Declared[job]; {
	case job == 0:
	case d == nil:
		return -1, base.ErrUndeclared
	case d.Kind != state.KindJob:
		return -1, base.ErrWrongKind
	case c.Worker == 0 || c.Token == 0:
		return -1, base.ErrInvalid
	}
	for _, mu := range q.Mutations {
		acquires := mu.Op == state.OpAcquire
		ofOtherJob := (acquires || mu.Op == state.OpAdvance) && mu.State != job
		mixed := acquires != (q.Mutations[0].Op == state.OpAcquire) || acquires && len(c.Positions) > 0
		if ofOtherJob || job != 0 && (mixed || mu.Op == state.OpWatermark) {
			return int(mu.Ordinal), base.ErrInvalid
		}
	}
	return -1, nil
}

// admit decides whether a request's worker may execute ms, by the records from before the request.
func (m *Model) admit(q *raftfsm.Request, ms []raftfsm.Mutation) (ordinal int, err error) {
	c := &q.Ownership
	if ordinal, err := m.checkClaim(q); err != nil || c.Job == 0 {
		return ordinal, err
	}
	for _, mu := range ms {
		switch held := m.owners[groupID{engine.FamilyID(c.Job), mu.Group}]; {
		case mu.Op == state.OpAcquire && c.Token > held.Token && c.Step == 0:
		case c.Worker != held.Worker || c.Token != held.Token:
			return int(mu.Ordinal), base.ErrFenced
		case mu.Op == state.OpAcquire:
		case mu.Follows != held.Step:
			return int(mu.Ordinal), base.ErrPosition
		case len(c.Positions) > 0 && c.Step <= held.Step:
			return int(mu.Ordinal), base.ErrInvalid
		}
	}
	return -1, nil
}

func (x *draft) advanceOwner(c *owner.Claim, mu *raftfsm.Mutation) {
	if c.Job == 0 {
		return
	}
	id := groupID{engine.FamilyID(c.Job), mu.Group}
	held := x.owners[id]
	switch {
	case c.Token > held.Token: // a successor inherits only the position
		held = owner.Record{Worker: c.Worker, Token: c.Token, Incarnation: uint64(x.Init.Incarnation),
			Label: string(mu.Value), AcquiredMs: x.Clock, Position: held.Position, CommittedMs: held.CommittedMs}
	case mu.Op == state.OpAcquire:
		held.Step = max(held.Step, c.Step)
	case len(c.Positions) > 0:
		held.Step, held.Position, held.CommittedMs = c.Step, c.Positions[mu.Position], x.Clock
	}
	x.owners[id] = held
}

func (r reads) checkOwners(d *state.Declaration) error {
	var got, want []state.GroupOwner
	for g := r.Init.Range.Lo; g < r.Init.Range.Hi; g++ {
		if held, ok := r.owners[groupID{d.ID, g}]; ok {
			want = append(want, state.GroupOwner{Group: g, Record: held})
		}
	}
	err := r.readGroups(d, state.QueryOwners, state.GroupQuery{}, func(a state.Answer) {
		got = append(got, a.Groups.Owners...)
	})
	return cmp.Or(err, same("owners", got, want))
}
