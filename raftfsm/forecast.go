package raftfsm

import (
	"encoding/binary"
	"slices"

	"github.com/keelstate/keelstate/engine"
)

// Forecast follows the range, epoch and incarnation of a shard through log entries without
// applying them. It decides as Machine does.
type Forecast struct {
	core    core
	command Command
}

// NewForecast starts at the state of a header.
func NewForecast(h *Header) *Forecast { return &Forecast{core: h.core} }

// Header has the identity, range, epoch, incarnation and clock after the entries so far.
func (f *Forecast) Header() *Header {
	h := &Header{}
	h.setCore(f.core)
	return h
}

var reshapingKinds = []CommandKind{CommandInit, CommandSplit, CommandFreeze, CommandThaw, CommandAbsorb, CommandFence, CommandRollback, CommandReopen, CommandRenew}

// Step takes the next command. If it is a split, merge or rollback that takes effect, Step
// returns it, decoded and valid until the next call.
func (f *Forecast) Step(command []byte) (*Command, error) {
	const kindAt = 2
	if len(command) > kindAt && CommandKind(command[kindAt]) == CommandWrite {
		stampMs, _ := binary.Uvarint(command[kindAt+1:])
		f.core.clockMs = max(f.core.clockMs, stampMs)
	}
	if len(command) > kindAt && !slices.Contains(reshapingKinds, CommandKind(command[kindAt])) {
		return nil, nil
	}
	if err := f.command.Decode(command); err != nil || !f.core.foresee(&f.command) {
		return nil, err
	}
	return &f.command, nil
}

// foresee reports whether the command replaces or divides the store.
func (c *core) foresee(cmd *Command) (due bool) {
	switch kind := cmd.Kind; {
	case !c.initialised:
		if i := &cmd.Init; kind == CommandInit {
			c.initialised, c.group, c.birth, c.rng, c.m, c.epoch, c.incarnation = true, i.Group, i.Birth, i.Range, i.M, i.Epoch, i.Incarnation
		}
	case kind == CommandRollback:
		if r := &cmd.Rollback; c.mayRollBack(r) == nil {
			c.incarnation, c.epoch, c.rollback.op = r.Incarnation, r.Epoch, r.Operation
			return true
		}
	case kind == CommandRenew:
		c.renew(cmd.Renew)
	case kind == CommandFreeze:
		_ = c.freeze(cmd.Attempt) // a refusal changes nothing
	case kind == CommandThaw:
		c.thaw(cmd.Attempt)
	case c.reshape.frozen != 0:
	case kind == CommandFence:
		_ = c.raise(&cmd.Fence)
	case kind == CommandReopen:
		_ = c.reopen(&cmd.Reopen)
	case kind == CommandSplit:
		if due, _ = c.splits(cmd.Split); due {
			c.rng.Hi, c.epoch = cmd.Split.At, cmd.Split.Epoch
		}
	case kind == CommandAbsorb:
		if due, _ = c.absorbs(cmd.Absorb); due {
			c.rng.Hi, c.epoch = cmd.Absorb.Range.Hi, cmd.Absorb.Epoch
		}
	}
	return due
}

// HeaderIn returns the identity, range and position of the shard in a store that no machine uses.
func HeaderIn(store engine.Store) (*Header, error) {
	l, err := loadMeta(store)
	if err != nil {
		return nil, err
	}
	return (&Forecast{core: l.core}).Header(), nil
}
