package raftfsm

import "github.com/keelstate/keelstate/internal/base"

// Renew takes a shard that a recovery has kept into the new incarnation. It needs cluster
// version 4.
type Renew struct {
	Incarnation base.Incarnation
	Epoch       base.Epoch
	// Revision is one of the system state at which the former sessions had ended.
	Revision base.Revision
}

// AppendRenew appends an encoded Renew command.
func AppendRenew(dst []byte, r Renew) []byte {
	return appendNumbers(dst, CommandRenew, uint64(r.Incarnation), uint64(r.Epoch), uint64(r.Revision))
}

func readRenew(r *reader) Renew {
	return Renew{Incarnation: base.Incarnation(readNumber(r, "incarnation")), Epoch: base.Epoch(readNumber(r, "epoch")),
		Revision: base.Revision(r.uvarint("revision"))}
}

// renew reports whether the entry is news. The recovery has ended every operation, so
// nobody else would lift a fence or a freeze.
func (c *core) renew(r Renew) bool {
	if r.Incarnation <= c.incarnation {
		return false
	}
	c.incarnation, c.epoch, c.forgotten = r.Incarnation, r.Epoch, max(c.forgotten, r.Revision)
	c.rollback.fence, c.rollback.target = 0, 0
	c.thaw(c.reshape.frozen)
	return true
}

func (m *Machine) applyRenew(r Renew) {
	if m.core.renew(r) {
		for _, id := range sortedIDs(m.sessions.byID) {
			m.sessions.forget(id)
		}
	}
}
