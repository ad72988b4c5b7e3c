package raftfsm

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/engine/state"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/keygroup"
)

// Half is a private copy of one shard of a merge.
type Half struct {
	Copy engine.Store
	// Tail has what the shard wrote after the copy; nil if it writes nothing more.
	Tail *Tail
}

// Union is a private store with the states of two neighbours. It is built while they
// serve and then follows their writes, so that the merge itself only writes metadata.
// One goroutine uses it at a time.
type Union struct {
	store  engine.Store
	tails  [2]*Tail
	copied [2]uint64 // the applied index of each copy
	right  *handover
}

// handover is the metadata that one half brings to the merged shard.
type handover struct {
	*loaded
	sessionRows engine.Batch
}

// Unite builds a Union in the left copy; the right one can be removed afterwards. It
// compares the content hash of every key group with its source.
func Unite(ctx context.Context, left, right Half) (*Union, error) {
	u := &Union{store: left.Copy, tails: [2]*Tail{left.Tail, right.Tail}}
	a := &assembly{ctx: ctx, target: left.Copy}
	for i, store := range []engine.Store{left.Copy, right.Copy} {
		l, err := loadMeta(store)
		if err != nil {
			return nil, err
		}
		a.sources, u.copied[i] = append(a.sources, source{store: store, loaded: l}), l.core.appliedIndex
	}
	a.seed = Seed{Range: keygroup.Range{Lo: a.sources[0].core.rng.Lo, Hi: a.sources[1].core.rng.Hi}, Index: 1, Term: 1}
	for _, step := range []func() error{a.check, a.unite, a.hashSources, a.clearMeta, a.takeIn, a.seal, a.compare} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("uniting %s and %s: %w", a.sources[0].core.group, a.sources[1].core.group, err)
		}
	}
	return u, nil
}

// CatchUp takes what the shards have written since the last call and returns its size.
// After an error the Union is of no use.
func (u *Union) CatchUp() (bytes int, err error) {
	for i, t := range u.tails {
		n, err := t.drain(u.store, u.copied[i])
		if err != nil {
			return 0, err
		}
		bytes += n
	}
	return bytes, nil
}

// TakeFrozen takes the metadata of the right shard, which that attempt has frozen.
func (u *Union) TakeFrozen(right engine.Reader, attempt uint64) error {
	h, err := readHandover(right)
	if err != nil {
		return err
	}
	if h.core.reshape.frozen != attempt {
		return operationConflict("%s is not frozen by merge attempt %d", h.core.group, attempt)
	}
	if _, err := u.CatchUp(); err != nil {
		return err
	}
	u.right = h
	return nil
}

// HasFrozen reports whether TakeFrozen has succeeded for an attempt.
func (u *Union) HasFrozen(attempt uint64) bool {
	return u.right != nil && u.right.core.reshape.frozen == attempt
}

func readHandover(r engine.Reader) (*handover, error) {
	l, err := loadMeta(r)
	if err != nil {
		return nil, err
	}
	h := &handover{loaded: l}
	it := r.Scan(engine.MetaFamily, []byte{metaSession}, []byte{metaSession + 1}, engine.ScanOptions{})
	defer it.Close()
	for it.Next() {
		h.sessionRows.Put(engine.MetaFamily, it.Key(), it.Value())
	}
	return h, it.Err()
}

// seal makes the store the merged shard at entry e, durably. It runs on the apply
// goroutine of the left shard. The result does not depend on when the copies were made.
func (u *Union) seal(m *Machine, a Absorb, e *Entry) error {
	if !u.HasFrozen(a.Attempt) || u.right.core.group != a.Right || u.right.core.rng != a.Range {
		return fmt.Errorf("the state of %s at merge attempt %d is not here: %w", a.Right, a.Attempt, base.ErrDamaged)
	}
	if _, err := u.tails[0].drain(u.store, u.copied[0]); err != nil {
		return err
	}
	left, err := readHandover(m.header.Load().ref.store)
	if err != nil {
		return err
	}
	c, r := left.core, &u.right.core
	c.appliedIndex, c.appliedTerm, c.reshape.index = e.Index, e.Term, e.Index
	c.rng.Hi, c.epoch = r.rng.Hi, a.Epoch
	c.sequence, c.generation = max(c.sequence, r.sequence)+1, max(c.generation, r.generation)+1
	c.clockMs, c.barrier, c.forgotten = max(c.clockMs, r.clockMs), max(c.barrier, r.barrier), max(c.forgotten, r.forgotten)

	var b engine.Batch
	b.DeleteRange(engine.MetaFamily, coreKey, []byte{0xFF})
	b.Put(engine.MetaFamily, coreKey, c.appendTo(nil))
	if left.configurationIndex > 0 {
		b.Put(engine.MetaFamily, configurationKey, encodeConfiguration(left.configurationIndex, left.configuration))
	}
	for _, half := range []*handover{left, u.right} {
		for i, h := range half.hashes.hash {
			if h != (OpHash{}) {
				b.Put(engine.MetaFamily, appendOpHashKey(nil, half.core.rng.Lo+keygroup.Group(i)), appendOpHash(nil, h))
			}
		}
	}
	if err := u.uniteStates(&b, left, c.clockMs); err != nil {
		return err
	}
	for _, batch := range []*engine.Batch{&b, &left.sessionRows, &u.right.sessionRows} {
		if err := u.store.Write(batch); err != nil {
			return err
		}
	}
	return u.store.Flush()
}

// uniteStates adds the declarations and tombstones of both halves to b, and deletes the
// values that a half has expired and the united TTL would show again.
func (u *Union) uniteStates(b *engine.Batch, left *handover, clockMs uint64) error {
	a := &assembly{target: u.store, layout: state.Layout{M: left.core.m}, sources: []source{{loaded: left.loaded}, {loaded: u.right.loaded}}}
	if err := a.unite(); err != nil {
		return err
	}
	for _, id := range sortedIDs(a.dropped) {
		b.Put(engine.MetaFamily, droppedKey(id), encodeDropped(a.dropped[id]))
	}
	for _, first := range a.decls {
		d := *first
		for i := range a.sources {
			half := &a.sources[i]
			own := half.decls[d.ID]
			if own == nil || !own.TTL.Used() {
				continue
			}
			// The higher floor counts as far as everything below it has expired anyway.
			d.Expiry.Floor = max(d.Expiry.Floor, min(own.Expiry.Floor, d.Horizon(clockMs)))
			if then := half.core.clockMs; own.Horizon(then) > d.Horizon(clockMs) || own.Hidden(then) > d.Hidden(clockMs) {
				lo, hi := a.layout.GroupBounds(half.core.rng)
				if err := u.deleteExpired(d.ID, lo, hi, own.Horizon(then)); err != nil {
					return err
				}
			}
		}
		b.Put(engine.MetaFamily, declarationKey(d.ID), encodeDeclaration(&d))
	}
	return nil
}

func (u *Union) deleteExpired(id engine.FamilyID, lo, hi []byte, horizon uint64) error {
	var b engine.Batch
	for from := lo; from != nil && string(from) < string(hi); b.Reset() {
		_, next, err := findExpired(u.store, id, horizon, from, reclaimSample, func(key []byte) {
			if string(key) < string(hi) {
				b.Delete(id, key)
			}
		})
		if err == nil {
			err = u.store.Write(&b)
		}
		if err != nil {
			return fmt.Errorf("removing expired values of state %d: %w", id, err)
		}
		from = next
	}
	return nil
}
