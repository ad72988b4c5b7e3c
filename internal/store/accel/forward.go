package accel

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/store/tuning"
)

var _ interface {
	engine.Store
	engine.Absorber
	engine.Expirer
	engine.FileChecker
	engine.Trimmer
	engine.Verifier
} = (*Store)(nil)

// as calls do if the engine implements T.
func as[T any](s *Store, do func(T) error) error {
	below, ok := s.below.(T)
	if !ok {
		return fmt.Errorf("engine %s is no %T: %w", s.driver.Name(), (*T)(nil), base.ErrUnsupported)
	}
	return do(below)
}

// afterWriteBack calls do when the engine has everything written so far (WB2).
func afterWriteBack[T any](s *Store, do func(T) error) error {
	if err := s.WriteBack(); err != nil {
		return err
	}
	return as(s, do)
}

// changeFamilies ends the epoch first, because its view has a fixed set of families.
func (s *Store) changeFamilies(change func() error) error {
	if err := s.writer.WhenWritable(s.WriteBack); err != nil {
		return err
	}
	defer s.loadFamilies()
	return change()
}

// EnsureFamily implements engine.Store.
func (s *Store) EnsureFamily(f engine.FamilyID, o engine.FamilyOptions) error {
	return s.changeFamilies(func() error { return s.below.EnsureFamily(f, o) })
}

// DropFamily implements engine.Store.
func (s *Store) DropFamily(f engine.FamilyID) error {
	return s.changeFamilies(func() error { return s.below.DropFamily(f) })
}

// Families implements engine.Store.
func (s *Store) Families() map[engine.FamilyID]engine.FamilyOptions { return s.below.Families() }

// DurableGet implements engine.Store.
func (s *Store) DurableGet(key []byte) ([]byte, bool, error) { return s.below.DurableGet(key) }

// Flush implements engine.Store.
func (s *Store) Flush() error { return afterWriteBack(s, engine.Store.Flush) }

// Compact implements engine.Store.
func (s *Store) Compact() error { return afterWriteBack(s, engine.Store.Compact) }

// Checkpoint implements engine.Store.
func (s *Store) Checkpoint(dir string) error {
	return afterWriteBack(s, func(below engine.Store) error { return below.Checkpoint(dir) })
}

// BeginCheckpoint implements engine.Store.
func (s *Store) BeginCheckpoint(dir string) (func() error, error) {
	if err := s.WriteBack(); err != nil {
		return nil, err
	}
	return s.below.BeginCheckpoint(dir)
}

// SetHorizon implements engine.Expirer. It only permits discarding, so the epoch stays.
func (s *Store) SetHorizon(f engine.FamilyID, horizon uint64) error {
	return as(s, func(e engine.Expirer) error { return e.SetHorizon(f, horizon) })
}

// DropExpired implements engine.Expirer.
func (s *Store) DropExpired(ctx context.Context, f engine.FamilyID) error {
	return afterWriteBack(s, func(e engine.Expirer) error { return e.DropExpired(ctx, f) })
}

// VerifyFiles implements engine.Verifier.
func (s *Store) VerifyFiles(pace func(bytes int64) error) error {
	return as(s, func(v engine.Verifier) error { return v.VerifyFiles(pace) })
}

// CheckFiles implements engine.FileChecker.
func (s *Store) CheckFiles() error { return as(s, engine.FileChecker.CheckFiles) }

// Trim implements engine.Trimmer.
func (s *Store) Trim(ctx context.Context, lo, hi []byte) error {
	if _, ok := s.below.(engine.Trimmer); !ok {
		return s.Flush() // such an engine keeps no deleted keys
	}
	return afterWriteBack(s, func(t engine.Trimmer) error { return t.Trim(ctx, lo, hi) })
}

// Clip implements engine.Absorber.
func (s *Store) Clip(ctx context.Context, ids []engine.FamilyID, lo, hi []byte) error {
	return afterWriteBack(s, func(a engine.Absorber) error { return a.Clip(ctx, ids, lo, hi) })
}

// Absorb implements engine.Absorber.
func (s *Store) Absorb(ctx context.Context, ids []engine.FamilyID, others []engine.Store) error {
	sources := make([]engine.Store, len(others))
	for i, other := range others {
		if cached, ok := other.(*Store); ok {
			if err := cached.WriteBack(); err != nil {
				return err
			}
			other = cached.below
		}
		sources[i] = other
	}
	defer func() {
		s.loadFamilies()
		s.tuning.Lock()
		defer s.tuning.Unlock()
		for _, f := range *s.families.Load() {
			f.tuned = tuning.Switches{} // the engine has made its families anew
		}
	}()
	return afterWriteBack(s, func(a engine.Absorber) error {
		return s.stored.Replace(func() error { return a.Absorb(ctx, ids, sources) })
	})
}
