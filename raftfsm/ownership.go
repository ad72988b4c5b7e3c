package raftfsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/state/owner"
)

// Ownership is checked and advanced for the key groups of the mutations that are executed. So
// each part of a request that a split has divided carries the position of its own key groups.

func (r *Request) job() engine.FamilyID { return engine.FamilyID(r.Ownership.Job) }

func appendClaim(dst []byte, c *owner.Claim) []byte {
	dst = binary.LittleEndian.AppendUint64(binary.AppendUvarint(dst, uint64(c.Job)), c.Worker)
	for _, n := range [...]uint64{c.Token, c.Step, uint64(len(c.Positions))} {
		dst = binary.AppendUvarint(dst, n)
	}
	for _, p := range c.Positions {
		dst = appendBytes(dst, p)
	}
	return dst
}

func (c *Command) readClaim(r *reader) owner.Claim {
	claim := owner.Claim{Job: r.u32("job"), Worker: r.u64("worker"), Token: r.uvarint("token"), Step: r.uvarint("step")}
	if claim.Job == 0 && r.err == nil {
		r.fail("job")
	}
	first := len(c.elements)
	for n := r.count("positions", c.items()); n > 0 && r.err == nil; n-- {
		c.elements = append(c.elements, r.bytes("position"))
	}
	claim.Positions = c.elements[first:len(c.elements):len(c.elements)]
	return claim
}

// checkClaim refuses what is wrong with a request's ownership whoever the owner is.
func checkClaim(decls declarations, r *Request) *base.Error {
	c := &r.Ownership
	if c.Job != 0 {
		switch d := decls[r.job()]; {
		case d == nil:
			return undeclared(r.job(), -1, "ownership.job")
		case d.Kind != state.KindJob:
			return &base.Error{Cause: base.ErrWrongKind, Field: "ownership.job", Ordinal: -1, Hint: "name a state of kind job"}
		}
		if err := c.Validate(); err != nil {
			return refusal(err, -1, "")
		}
	}
	for i := range r.Mutations {
		var err error
		switch m := &r.Mutations[i]; {
		case (m.Op == state.OpAcquire || m.Op == state.OpAdvance) && m.State != r.job():
			err = base.Invalid("state", "the request's ownership must name this job")
		case c.Job == 0 && m.Follows == 0 && m.Position == 0:
			continue
		case c.Job == 0:
			err = base.Invalid("follows", "give the request an ownership")
		case (m.Op == state.OpAcquire) != (r.Mutations[0].Op == state.OpAcquire), m.Op == state.OpAcquire && len(c.Positions) > 0:
			err = base.Invalid("op", "a request that acquires key groups has no other operations and no positions")
		case m.Op == state.OpWatermark:
			err = base.Invalid("op", "a watermark belongs to no key group; send it without ownership")
		case m.Position > 0 && int(m.Position) >= len(c.Positions):
			err = base.Invalid("position", fmt.Sprintf("the request has %d positions", len(c.Positions)))
		default:
			continue
		}
		return mutationRefusal(err, &r.Mutations[i])
	}
	return nil
}

func mutationRefusal(err error, m *Mutation) *base.Error {
	return refusal(err, int(m.Ordinal), fmt.Sprintf("mutations[%d]", m.Ordinal))
}

// ownerTable has the records that were used since the store or the range last changed. It is
// their only writer, and writes each once per engine batch, so a check reads no store.
type ownerTable struct {
	jobs  map[engine.FamilyID][]*ownerRow // by key group, from the shard's first
	dirty []*ownerRow
}

type ownerRow struct {
	owner.Record
	job      engine.FamilyID
	group    keyGroup
	sequence uint64 // of the last change, if dirty
}

// admitOwner returns why the worker may not execute ms, if so. An error stops the machine.
func (m *Machine) admitOwner(r *Request, ms []Mutation) (*base.Error, error) {
	if r.Ownership.Job == 0 {
		return nil, nil
	}
	rows := m.owners.jobs[r.job()]
	if rows == nil {
		if m.owners.jobs == nil {
			m.owners.jobs = map[engine.FamilyID][]*ownerRow{}
		}
		rows = make([]*ownerRow, m.core.rng.Len())
		m.owners.jobs[r.job()] = rows
	}
	for i := range ms {
		var err error
		mu := &ms[i]
		row := &rows[mu.Group-m.core.rng.Lo]
		if *row == nil {
			if *row, err = m.loadOwner(r.job(), mu.Group); err != nil {
				return nil, fmt.Errorf("key group %d of job %d: %w", mu.Group, r.job(), err)
			}
		}
		if mu.Op == state.OpAcquire {
			err = (*row).MayAcquire(&r.Ownership, uint32(mu.Group), uint64(m.core.incarnation))
		} else {
			err = (*row).Admit(&r.Ownership, uint32(mu.Group), mu.Follows, uint64(m.core.incarnation))
		}
		if err != nil {
			return mutationRefusal(err, mu), nil
		}
	}
	return nil, nil
}

func (m *Machine) loadOwner(job engine.FamilyID, g keyGroup) (*ownerRow, error) {
	row := &ownerRow{job: job, group: g}
	value, found, err := m.tx.Get(job, m.layout.GroupKey(g))
	if found && err == nil {
		row.Record, err = state.ParseOwner(value)
	}
	return row, err
}

// advanceOwner records the acquisition or the positions of ms, which were admitted and applied.
func (m *Machine) advanceOwner(r *Request, ms []Mutation) {
	c := &r.Ownership
	if len(ms) == 0 || len(c.Positions) == 0 && ms[0].Op != state.OpAcquire {
		return
	}
	rows, positions := m.owners.jobs[r.job()], slices.Clone(c.Positions)
	for i := range positions {
		positions[i] = bytes.Clone(positions[i]) // they alias the entry
	}
	for i := range ms {
		row := rows[ms[i].Group-m.core.rng.Lo]
		if ms[i].Op == state.OpAcquire {
			row.Acquire(c, string(ms[i].Value), uint64(m.core.incarnation), m.core.clockMs)
		} else {
			row.Step, row.Position, row.CommittedMs = c.Step, positions[ms[i].Position], m.core.clockMs
		}
		if row.sequence == 0 {
			m.owners.dirty = append(m.owners.dirty, row)
		}
		row.sequence = m.core.sequence + uint64(i) + 1
	}
}

func (m *Machine) flushOwners(b *engine.Batch) {
	for _, row := range m.owners.dirty {
		if m.decls[row.job] != nil {
			m.scratch = row.Append(engine.AppendHeader(m.scratch[:0], engine.Header{Codec: state.CodecVersion, Sequence: row.sequence}))
			b.Put(row.job, m.layout.GroupKey(row.group), m.scratch)
		}
		row.sequence = 0
	}
	m.owners.dirty = m.owners.dirty[:0]
}
