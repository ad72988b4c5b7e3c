package raftfsm

import (
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

// The entries of a merge: Freeze and Thaw in the right shard's log, Absorb in the left's.

// merging is what a frozen shard answers. It makes clients refresh the shard map.
func (c *core) merging() *base.Error {
	return &base.Error{Cause: base.ErrStaleEpoch, Ordinal: -1, Epoch: c.epoch, Hint: "the shard is being merged into its neighbour; refresh the topology and retry"}
}

func (c *core) freeze(attempt uint64) error {
	switch {
	case c.rollback.fence != 0:
		return c.fenced()
	case attempt <= c.reshape.thawed || attempt < c.reshape.frozen:
		return operationConflict("merge attempt %d is over", attempt)
	}
	c.reshape.frozen = attempt
	return nil
}

func (c *core) thaw(attempt uint64) {
	c.reshape.thawed = max(c.reshape.thawed, attempt)
	if c.reshape.frozen <= attempt {
		c.reshape.frozen = 0
	}
}

// answerFrozen answers every command that would change a frozen shard, its clock
// included, so that all replicas hand over the same state at any later index (RF15).
func (m *Machine) answerFrozen(c *Command, out *Outcome) (answered bool) {
	switch c.Kind {
	case CommandFreeze, CommandThaw, CommandHashMark, CommandRenew:
		return false
	case CommandTermStart: // a new leader must be able to thaw the shard
	case CommandWrite:
		out.Results = make([]Result, len(c.Requests))
		for i := range out.Results {
			out.Results[i] = Result{Err: m.core.merging(), Token: m.token(m.core.sequence, m.core.barrier)}
			m.counts.result(&out.Results[i])
		}
	default:
		out.Err = m.core.merging()
	}
	return true
}

// absorbs reports whether the entry changes the shard, and why it is refused if it is.
func (c *core) absorbs(a Absorb) (bool, error) {
	switch {
	case c.rollback.fence != 0:
		return false, c.fenced()
	case a.Epoch == c.epoch && a.Range.Hi == c.rng.Hi:
		return false, nil // proposed twice
	case a.Epoch <= c.epoch || a.Range.Lo != c.rng.Hi || !validRange(a.Range, c.m):
		return false, operationConflict("the shard has %s in epoch %d and cannot absorb %s for epoch %d", c.rng, c.epoch, a.Range, a.Epoch)
	}
	return true, nil
}

// applyAbsorb replaces the store by the merged one. An error stops the machine.
func (m *Machine) applyAbsorb(e *Entry, a Absorb, out *Outcome) error {
	switch due, refusal := m.core.absorbs(a); {
	case !due:
		out.Err = refusal
		return nil
	case m.opts.OnAbsorb == nil:
		return fmt.Errorf("absorbing %s: its state is not here: %w", a.Right, base.ErrDamaged)
	}
	if err := m.commit(); err != nil {
		return err
	}
	store, released, err := m.opts.OnAbsorb(a, func(u *Union) error { return u.seal(m, a, e) })
	if err != nil {
		return fmt.Errorf("absorbing %s: %w", a.Right, err)
	}
	failpoint.Hit("raftfsm.absorb.before-adopt")
	if err := m.replace(store, released); err != nil {
		return errors.Join(fmt.Errorf("absorbing %s: %w", a.Right, err), store.Close())
	}
	return nil
}

// AbsorbFunc is called on the apply goroutine at an Absorb entry. It finds or builds a
// Union that has taken the frozen neighbour, has it sealed, makes its store the one that
// a restart opens, and returns that. released is called with the old store when its last
// view is closed.
type AbsorbFunc func(a Absorb, seal func(*Union) error) (store engine.Store, released func(old engine.Store), err error)
