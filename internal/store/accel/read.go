package accel

import (
	"fmt"
	"sync/atomic"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

var errViewClosed = fmt.Errorf("reading view: %w", base.ErrClosed)

// view reads an epoch as it was after one batch.
type view struct {
	epoch  *epoch
	batch  uint64
	base   engine.Reader // WB3
	closed atomic.Bool
}

// open points v at the pending epoch over the live engine, or returns false if there is
// no epoch. The caller holds s.handover.
func (s *Store) open(v *view) (ok bool) {
	for v.base = s.stored; !ok; {
		if v.epoch = s.pending.Load(); v.epoch == nil {
			return false
		}
		v.batch, ok = v.epoch.pin()
	}
	return true
}

// NewView implements engine.Store. The views of an epoch share one view of the engine.
func (s *Store) NewView() (_ engine.View, err error) {
	s.handover.RLock()
	defer s.handover.RUnlock()
	if s.broken != nil {
		return nil, s.broken
	}
	v := new(view)
	if !s.open(v) {
		return s.stored.NewView()
	}
	if v.base, err = v.epoch.snapshot(s.stored); err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

// read calls do with the newest state.
func (s *Store) read(do func(engine.Reader) error) error {
	s.handover.RLock()
	defer s.handover.RUnlock()
	if s.broken != nil {
		return s.broken
	}
	v := new(view)
	if !s.open(v) {
		return do(s.stored)
	}
	defer v.Close()
	return do(v)
}

// Get implements engine.Reader.
func (s *Store) Get(f engine.FamilyID, key []byte) (value []byte, ok bool, err error) {
	err = s.read(func(r engine.Reader) error {
		value, ok, err = r.Get(f, key)
		return err
	})
	return value, ok, err
}

// MultiGet implements engine.Reader.
func (s *Store) MultiGet(f engine.FamilyID, keys [][]byte) (values [][]byte, err error) {
	err = s.read(func(r engine.Reader) error {
		values, err = r.MultiGet(f, keys)
		return err
	})
	return values, err
}

// Scan implements engine.Reader.
func (s *Store) Scan(f engine.FamilyID, lo, hi []byte, o engine.ScanOptions) (it engine.Iterator) {
	err := s.read(func(r engine.Reader) error {
		it = r.Scan(f, lo, hi, o)
		return nil
	})
	if err != nil {
		return engine.FailedIterator(err)
	}
	return it
}

func (v *view) Close() {
	if !v.closed.Swap(true) {
		v.epoch.release()
	}
}

// change is a reader's own copy of a version. The zero value changes nothing.
type change struct {
	kind  engine.OpKind
	merge engine.MergeKind
	value []byte
}

// complete reports whether the change hides what the engine has.
func (c change) complete() bool { return c.kind == engine.OpPut || c.kind == engine.OpDelete }

// over applies the change to the engine's value. Absent is nil on both sides.
func (c change) over(stored []byte) ([]byte, error) {
	switch c.kind {
	case engine.OpPut:
		return c.value, nil
	case engine.OpDelete:
		return nil, nil
	case engine.OpMerge:
		return engine.Fold(c.merge, stored, stored != nil, c.value)
	}
	return stored, nil
}

func (t *table) changeAt(e *entry, batch uint64) change {
	if e != nil {
		if v := e.at(batch); v != nil {
			return change{kind: v.kind, merge: t.family.options.Merge, value: clone(v.value)}
		}
	}
	return change{}
}

func (v *view) lookup(f engine.FamilyID, key []byte) change {
	v.epoch.mu.Lock()
	defer v.epoch.mu.Unlock()
	if t := v.epoch.tables[f]; t != nil {
		return t.changeAt(t.byKey[string(key)], v.batch)
	}
	return change{}
}

func (v *view) Get(f engine.FamilyID, key []byte) (value []byte, ok bool, err error) {
	if v.closed.Load() {
		return nil, false, errViewClosed
	}
	c := v.lookup(f, key)
	if !c.complete() {
		if value, ok, err = v.base.Get(f, key); err != nil || c.kind != engine.OpMerge {
			return value, ok, err
		}
	}
	value, err = c.over(value)
	return value, value != nil, err
}

func (v *view) MultiGet(f engine.FamilyID, keys [][]byte) ([][]byte, error) {
	if v.closed.Load() {
		return nil, errViewClosed
	}
	changes, missing := make([]change, len(keys)), make([][]byte, 0, len(keys))
	for i, key := range keys {
		if changes[i] = v.lookup(f, key); !changes[i].complete() {
			missing = append(missing, key)
		}
	}
	stored, err := v.base.MultiGet(f, missing)
	if err != nil {
		return nil, err
	}
	values := make([][]byte, len(keys))
	for i, c := range changes {
		if !c.complete() {
			values[i], stored = stored[0], stored[1:]
		}
		if values[i], err = c.over(values[i]); err != nil {
			return nil, err
		}
	}
	return values, nil
}
