package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/keygroup"
)

// splits reports whether the entry changes the shard, and why it is refused if it is.
func (c *core) splits(s Split) (bool, error) {
	switch {
	case c.rollback.fence != 0:
		return false, c.fenced()
	case s.Epoch == c.epoch && s.At == c.rng.Hi:
		return false, nil // proposed twice
	case s.Epoch != c.epoch+1 || s.At <= c.rng.Lo || s.At >= c.rng.Hi:
		return false, operationConflict("the shard has %s in epoch %d and cannot be split at %d for epoch %d", c.rng, c.epoch, s.At, s.Epoch)
	}
	return true, nil
}

// applySplit keeps the lower half of the range. The child's copy is durable before the
// parent changes, so a crash at any point leaves the upper half in one of them (RF14).
func (m *Machine) applySplit(index uint64, s Split, out *Outcome) error {
	c := &m.core
	if due, refusal := c.splits(s); !due {
		out.Err = refusal
		return nil
	}
	if err := m.commit(); err != nil {
		return err
	}
	if m.opts.OnSplit != nil {
		if err := m.opts.OnSplit(s); err != nil {
			return fmt.Errorf("keeping the files of %s: %w", s.Child, err)
		}
	}
	failpoint.Hit("raftfsm.split.before-clip")
	m.narrow(keygroup.Range{Lo: c.rng.Lo, Hi: s.At}, keygroup.Range{Lo: s.At, Hi: c.rng.Hi}, s.Epoch, index)
	return nil
}

// narrow deletes one half of the shard. It starts a batch, which must end with it.
func (m *Machine) narrow(keep, gone keygroup.Range, epoch base.Epoch, index uint64) {
	b := m.tx.Batch()
	lo, hi := m.layout.GroupBounds(gone)
	for _, id := range sortedIDs(m.decls) {
		b.DeleteRange(id, lo, hi)
	}
	b.DeleteRange(engine.MetaFamily, appendOpHashKey(nil, gone.Lo), appendOpHashKey(nil, gone.Hi))
	hashes := newOpHashes(keep)
	copy(hashes.hash, m.hashes.hash[keep.Lo-m.core.rng.Lo:])
	m.hashes = hashes
	m.sessions.clip(keep)
	m.owners = ownerTable{}
	m.core.rng, m.core.epoch, m.core.reshape.index = keep, epoch, index
}

// Child describes the new shard of a split.
type Child struct {
	Split
	Parent base.GroupID
	Birth  base.Birth
	// Index is that of the parent's Split entry. The child's log continues after it.
	Index, Term uint64
}

// BecomeChild turns the copy that Options.OnSplit made into the child's store and
// returns its header. It does not flush.
func BecomeChild(store engine.Store, child Child) (*Header, error) {
	m := &Machine{}
	m.opts.EnsureDefaults()
	m.waits.init()
	if err := m.adopt(store, func(engine.Store) {}); err != nil {
		return nil, fmt.Errorf("opening the files of %s: %w", child.Child, err)
	}
	c := &m.core
	if c.group != child.Parent || c.epoch+1 != child.Epoch || !c.rng.Contains(child.At) {
		return nil, errors.Join(fmt.Errorf("the files kept for %s are those of %s with %s in epoch %d: %w",
			child.Child, c.group, c.rng, c.epoch, base.ErrCorrupt), m.Close())
	}
	m.narrow(keygroup.Range{Lo: child.At, Hi: c.rng.Hi}, keygroup.Range{Lo: c.rng.Lo, Hi: child.At}, child.Epoch, child.Index)
	m.tx.Batch().Delete(engine.MetaFamily, configurationKey)
	c.group, c.birth, c.appliedIndex, c.appliedTerm = child.Child, child.Birth, child.Index, child.Term
	m.advanced = true
	err := m.commit()
	return m.Header(), errors.Join(err, m.Close())
}

// anyOutside reports whether one of the engine keys went to another shard.
func (m *Machine) anyOutside(keys [][]byte) bool {
	lo, hi := m.layout.GroupBounds(m.core.rng)
	return m.core.reshape.index != 0 && slices.ContainsFunc(keys, func(key []byte) bool {
		return bytes.Compare(key, lo) < 0 || bytes.Compare(key, hi) >= 0
	})
}
