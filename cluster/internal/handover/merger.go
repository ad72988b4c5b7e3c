package handover

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
	"github.com/keelstate/keelstate/raftfsm"
)

// followInterval is how often a merged store takes the shards' new writes.
const followInterval = 20 * time.Millisecond

// Merged is a Union with its store.
type Merged struct {
	Union *raftfsm.Union
	Store Store
}

// unite opens a copy of each half and gives them to build. Only the left one remains.
func (s Stores) unite(left *raftfsm.Machine, fillRight func(dir string) error, build func(left, right Store) (*raftfsm.Union, error)) (*Merged, error) {
	target, err := s.Open(func(dir string) error { return Checkpoint(left, dir) })
	if err != nil {
		return nil, err
	}
	out := &Merged{Store: target}
	other, err := s.Open(fillRight)
	if err == nil {
		out.Union, err = build(target, other)
		err = errors.Join(err, s.Discard(other))
	}
	if err != nil {
		return nil, errors.Join(err, s.Discard(target))
	}
	failpoint.Hit("cluster.merge.united")
	return out, nil
}

// MergeKept builds the merged store from a left shard that waits at its Absorb entry and
// the kept checkpoint of the frozen right one.
func (s Stores) MergeKept(ctx context.Context, left *raftfsm.Machine, kept string, attempt uint64) (*Merged, error) {
	return s.unite(left, func(dir string) error { return Link(kept, dir) }, func(left, right Store) (*raftfsm.Union, error) {
		u, err := raftfsm.Unite(ctx, raftfsm.Half{Copy: left.Store}, raftfsm.Half{Copy: right.Store})
		if err != nil {
			return nil, err
		}
		return u, u.TakeFrozen(right, attempt)
	})
}

// Merger builds the merged store of two serving shards and keeps it current.
type Merger struct {
	stores      Stores
	left, right *raftfsm.Machine
	// work is run by Run, one at a time, once the store is built.
	work         chan func()
	built, ended chan struct{}
	merged       *Merged // nil once taken
	err          error   // read after ended
}

// NewMerger returns a Merger that does nothing before Run.
func NewMerger(stores Stores, left, right *raftfsm.Machine) *Merger {
	return &Merger{stores: stores, left: left, right: right, work: make(chan func()), built: make(chan struct{}), ended: make(chan struct{})}
}

// Run returns when the store was taken, or after removing it because ctx has ended or it
// can no longer follow the shards. The error says why it has ended, and is never nil.
func (m *Merger) Run(ctx context.Context) error {
	defer close(m.ended)
	leftTail, rightTail := m.left.Follow(), m.right.Follow()
	closeTails := func() {
		leftTail.Close()
		rightTail.Close()
	}
	defer closeTails()
	defer context.AfterFunc(ctx, closeTails)() // which ends a long catch-up
	m.merged, m.err = m.stores.unite(m.left, func(dir string) error { return Checkpoint(m.right, dir) }, func(left, right Store) (*raftfsm.Union, error) {
		u, err := raftfsm.Unite(ctx, raftfsm.Half{Copy: left.Store, Tail: leftTail}, raftfsm.Half{Copy: right.Store, Tail: rightTail})
		if err == nil {
			_, err = u.CatchUp()
		}
		return u, err
	})
	close(m.built)
	tick := time.NewTicker(followInterval)
	defer tick.Stop()
	for m.err == nil {
		select {
		case f := <-m.work:
			f()
		case <-tick.C:
			m.err = m.catchUp()
		case <-ctx.Done():
			m.err = fmt.Errorf("the merge has ended: %w", base.ErrNotReady)
		}
	}
	if m.merged != nil {
		m.err = errors.Join(m.err, m.stores.Discard(m.merged.Store))
	}
	return m.err
}

func (m *Merger) catchUp() error {
	_, err := m.merged.Union.CatchUp()
	return err
}

// Built is closed when the slow part is over, well or not.
func (m *Merger) Built() <-chan struct{} { return m.built }

// do runs f on the current store.
func (m *Merger) do(f func() error) error {
	select {
	case <-m.built:
	default:
		return fmt.Errorf("the merged store is being built: %w", base.ErrNotReady)
	}
	done := make(chan error, 1)
	select {
	case m.work <- func() {
		if m.err = m.catchUp(); m.err != nil {
			done <- m.err
			return
		}
		done <- f()
	}:
		return <-done
	case <-m.ended:
		return m.err
	}
}

// Flush leaves little for the merge to flush while clients wait. After an error the Merger
// is of no use.
func (m *Merger) Flush() error {
	return m.do(func() error { return errors.Join(m.right.Err(), m.merged.Store.Flush()) })
}

// TakeFrozen takes the rest of the right shard, which that attempt has frozen.
func (m *Merger) TakeFrozen(attempt uint64) error {
	return m.do(func() error {
		v, err := m.right.View()
		if err != nil {
			return err
		}
		defer v.Close()
		return m.merged.Union.TakeFrozen(v.Engine(), attempt)
	})
}

// Take hands the store to the left shard, which waits at the Absorb entry of an attempt.
// It runs seal first, while the store still follows that shard.
func (m *Merger) Take(attempt uint64, seal func(*raftfsm.Union) error) (out *Merged, err error) {
	err = m.do(func() error {
		m.err = fmt.Errorf("the merged store does not have attempt %d: %w", attempt, base.ErrNotReady)
		if !m.merged.Union.HasFrozen(attempt) {
			return m.err
		}
		if err := seal(m.merged.Union); err != nil {
			return err
		}
		out, m.merged = m.merged, nil
		return nil
	})
	return out, err
}
