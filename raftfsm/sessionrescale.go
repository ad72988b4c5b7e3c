package raftfsm

import (
	"errors"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// applyOverRows decides a request of a session whose rows are from before a merge.
func (m *Machine) applyOverRows(r *Request, rev base.Revision, out *Result) error {
	known := m.sessions.byID[r.Session]
	rows := known.filled(m.core.rng)
	if len(rows) > len(known) {
		if rev < m.core.forgotten { // one side may have forgotten the session
			out.Err = m.core.staleLeader()
			return nil
		}
		m.sessions.replace(r.Session, rows)
	}
	newest := true
	for _, s := range rows {
		if s.raiseFloor(r.Floor) {
			m.sessions.touch(s)
		}
		newest = newest && r.Seq > s.last
	}
	rest, rec := r.Mutations, rows.find(r.Seq)
	if rec == nil {
		rec = &record{seq: r.Seq}
	} else if rest = rec.uncovered(rest); len(rest) == 0 {
		m.replay(out, rec, r)
		return nil
	} else if r.indivisible() {
		out.Err = changedAtomic(rest)
		return nil
	}
	owners := rows.owning(r.Preconditions, rest)
	if out.Err = owners.admit(r); out.Err != nil {
		return nil
	}
	if !rows.passed(r.Prev) {
		out.Err = &base.Error{Cause: base.ErrSessionOrder, Ordinal: -1, Hint: fmt.Sprintf("send number %d again first", r.Prev)}
		return nil
	}
	d, err := m.execute(r, rest)
	if err != nil {
		return err
	}
	d.ordinals = ordinalsOf(rest)
	for _, s := range owners {
		s.remember(r.Seq, s.find(r.Seq), d)
		m.sessions.touch(s)
	}
	rec.parts = append(rec.parts, d)
	m.combine(out, rec, r, &rec.parts[len(rec.parts)-1])
	// The client sends in order, so no lower number still waits to be executed.
	if newest {
		if all := rows.united(m.core.rng); all != nil {
			m.sessions.replace(r.Session, sessionRows{all})
		}
	}
	return nil
}

func anyKeyIn(rng keygroup.Range, ps []state.Precondition, ms []Mutation) bool {
	return slices.ContainsFunc(ps, func(p state.Precondition) bool { return rng.Contains(p.Group) }) ||
		slices.ContainsFunc(ms, func(m Mutation) bool { return rng.Contains(m.Group) })
}

// owning returns the rows that have one of the keys; all rows if there is no key.
func (rows sessionRows) owning(ps []state.Precondition, ms []Mutation) sessionRows {
	if len(ps)+len(ms) == 0 {
		return rows
	}
	return slices.DeleteFunc(slices.Clone(rows), func(s *session) bool { return !anyKeyIn(s.rng, ps, ms) })
}

// admit refuses a request that one of the rows has passed or has no room for.
func (rows sessionRows) admit(r *Request) *base.Error {
	for _, s := range rows {
		if s.find(r.Seq) != nil {
			if s.bytes >= SessionBytes {
				return windowFull()
			}
			continue
		}
		e := s.admit(&Request{Seq: r.Seq}) // the predecessor may be in any row
		if e == nil {
			continue
		}
		// An atomic request is recorded in all its rows. This one was overtaken
		// while its keys were in different shards.
		if errors.Is(e, base.ErrSessionForgot) && r.indivisible() && len(rows) > 1 && rows.remembers(r.Seq) {
			return neverApplied()
		}
		return e
	}
	return nil
}

// straddles says that a request refused by route may be an atomic one from before a
// split, with keys on both sides. Only the session's records know its outcome.
func (c *core) straddles(r *Request, refused *base.Error) bool {
	return c.epoch > 1 && r.Session != 0 && r.indivisible() && errors.Is(refused, base.ErrWrongRange) &&
		anyKeyIn(c.rng, r.Preconditions, r.Mutations)
}

// answerStraddling reports the outcome of such a request. It changes nothing.
func (m *Machine) answerStraddling(r *Request, rev base.Revision, out *Result) {
	rows := m.sessions.byID[r.Session].owning(r.Preconditions, r.Mutations)
	switch rec := rows.find(r.Seq); {
	case rec != nil:
		if rest := rec.uncovered(r.Mutations); len(rest) > 0 {
			out.Err = changedAtomic(rest)
			return
		}
		m.replay(out, rec, r)
	case len(rows) == 0 && rev < m.core.forgotten:
		out.Err = m.core.staleLeader()
	case len(rows) > 0 && !rows.remembers(r.Seq):
		out.Err = rows[0].admit(r)
	default:
		out.Err = neverApplied()
	}
}

func neverApplied() *base.Error {
	return &base.Error{Cause: base.ErrWrongRange, Field: base.FieldAtomic, Ordinal: -1,
		Hint: "a split has put the keys of this atomic request into different shards; keys of one key group always share a shard"}
}
