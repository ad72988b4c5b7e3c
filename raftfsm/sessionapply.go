package raftfsm

import (
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// applyRequest decides one request (W1, W3). An error stops the machine.
func (m *Machine) applyRequest(r *Request, rev base.Revision, out *Result) error {
	out.Token = m.token(m.core.sequence, m.core.barrier)
	if out.Err = m.core.route(r); out.Err != nil {
		if m.core.straddles(r, out.Err) {
			m.answerStraddling(r, rev, out)
		}
		return nil
	}
	if r.Session == 0 {
		d, err := m.execute(r, r.Mutations)
		m.answer(out, &d)
		return err
	}
	var s *session
	if rows := m.sessions.byID[r.Session]; len(rows) > 0 {
		if s = rows[0]; s.rng != m.core.rng {
			return m.applyOverRows(r, rev, out)
		}
	}
	var rec *record
	if s == nil {
		if rev < m.core.forgotten {
			out.Err = m.core.staleLeader()
			return nil
		}
		// Not kept unless the request is executed.
		s = &session{id: r.Session, rng: m.core.rng, floor: r.Floor}
	} else {
		if s.raiseFloor(r.Floor) {
			m.sessions.touch(s)
		}
		rec = s.find(r.Seq)
	}
	if rec == nil {
		if out.Err = s.admit(r); out.Err != nil {
			return nil
		}
		return m.executeInSession(s, nil, r, r.Mutations, out)
	}
	rest := rec.uncovered(r.Mutations)
	if len(rest) == 0 {
		m.replay(out, rec, r)
		return nil
	}
	if r.indivisible() {
		out.Err = changedAtomic(rest)
		return nil
	}
	if s.bytes >= SessionBytes {
		out.Err = windowFull()
		return nil
	}
	return m.executeInSession(s, rec, r, rest, out)
}

func (c *core) staleLeader() *base.Error {
	return &base.Error{Cause: base.ErrSessionStale, Ordinal: -1,
		Hint: fmt.Sprintf("the leader needs system revision %d", c.forgotten)}
}

func changedAtomic(rest []Mutation) *base.Error {
	return &base.Error{Cause: base.ErrConflict, Ordinal: int(rest[0].Ordinal),
		Hint: "an atomic request was sent again under its number with other mutations"}
}

func windowFull() *base.Error {
	return &base.Error{Cause: base.ErrSessionWindow, Ordinal: -1, Hint: "raise the floor by resolving older requests"}
}

// executeInSession executes ms and records their fate under the request's
// number; rec holds what other ordinals did before.
func (m *Machine) executeInSession(s *session, rec *record, r *Request, ms []Mutation, out *Result) error {
	d, err := m.execute(r, ms)
	if err != nil {
		return err
	}
	d.ordinals = ordinalsOf(ms)
	if m.sessions.byID[s.id] == nil {
		failpoint.Hit("raftfsm.session.create")
		m.sessions.byID[s.id] = sessionRows{s}
	}
	m.sessions.touch(s)
	s.remember(r.Seq, rec, d)
	rec = s.find(r.Seq)
	latest := &rec.parts[len(rec.parts)-1]
	if len(ms) == len(r.Mutations) {
		m.answer(out, latest)
		return nil
	}
	m.combine(out, rec, r, latest)
	return nil
}

// replay answers from the record alone.
func (m *Machine) replay(out *Result, rec *record, r *Request) {
	out.Replayed = true
	if len(rec.parts) == 1 {
		m.answer(out, &rec.parts[0])
		return
	}
	m.combine(out, rec, r, nil)
}

// combine answers a request whose ordinals were decided at different times;
// executed is the part that was decided now, nil if none was.
func (m *Machine) combine(out *Result, rec *record, r *Request, executed *decided) {
	parts := rec.relevant(r.Mutations)
	if len(parts) == 1 {
		m.answer(out, parts[0])
		return
	}
	var newest decided
	for _, d := range parts {
		out.Parts = append(out.Parts, Part{Ordinals: slices.Clone(d.ordinals), Err: d.err, First: d.first, Sequence: d.sequence, Replayed: d != executed})
		newest.sequence = max(newest.sequence, d.sequence)
		newest.barrier = max(newest.barrier, d.barrier)
		if newest.err == nil {
			newest.err = d.err
		}
	}
	m.answer(out, &newest)
}

func (m *Machine) answer(out *Result, d *decided) {
	out.Err, out.First = d.err, d.first
	out.Token = m.token(d.sequence, d.barrier)
}
