package rocks

// #include "native.h"
import "C"

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
	"github.com/keelstate/keelstate/internal/failpoint"
)

var _ engine.Absorber = (*Store)(nil)

// absorbingDir, in the store's directory, has links to files that are about to be
// absorbed. RocksDB looks at no directory.
const absorbingDir = "absorbing"

// Clip implements engine.Absorber: whole files are dropped, the rest is deleted by
// range, and then compacted until neither it, nor a range tombstone, nor a file of
// level 0 is left (RO10).
func (s *Store) Clip(ctx context.Context, ids []engine.FamilyID, lo, hi []byte) error {
	if err := s.clip(ctx, ids, lo, hi); err != nil {
		return fmt.Errorf("clipping store %s: %w", s.dir, err)
	}
	return nil
}

func (s *Store) clip(ctx context.Context, ids []engine.FamilyID, lo, hi []byte) error {
	if err := s.enter("clipping"); err != nil {
		return err
	}
	defer s.gate.leave()
	if err := s.noViews(); err != nil {
		return err
	}
	defer s.holdMerges()()
	defer cancelWith(ctx)()
	for _, id := range ids {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := s.orReopen(s.clipFamily(id, lo, hi)); err != nil {
			return fmt.Errorf("family %d: %w", id, err)
		}
		failpoint.Hit("rocks.clip.family")
	}
	return nil
}

// noViews fails while there is a view: a compaction keeps what it may read.
func (s *Store) noViews() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.mu.views); n > 0 {
		return fmt.Errorf("%d views are open: %w", n, base.ErrConflict)
	}
	return nil
}

// Absorb implements engine.Absorber by hard links (RO10): each family is made anew
// of its own files and those of the others. The others must be on the store's
// volume, else it fails with base.ErrUnsupported.
func (s *Store) Absorb(ctx context.Context, ids []engine.FamilyID, others []engine.Store) error {
	if err := s.absorb(ctx, ids, others); err != nil {
		return fmt.Errorf("absorbing %d stores into store %s: %w", len(others), s.dir, err)
	}
	return nil
}

func (s *Store) absorb(ctx context.Context, ids []engine.FamilyID, others []engine.Store) error {
	sources := make([]*Store, len(others))
	for i, other := range others {
		o, ok := other.(*Store)
		if !ok {
			return fmt.Errorf("source %d is no store of this package: %w", i, base.ErrUnsupported)
		}
		if o == s {
			return fmt.Errorf("source %d is the store itself: %w", i, base.ErrInvalid)
		}
		sources[i] = o
	}
	for _, o := range append(sources, s) {
		if err := o.enter("absorbing"); err != nil {
			return err
		}
		defer o.gate.leave()
	}
	if err := s.absorbable(ids, sources); err != nil {
		return err
	}
	for _, id := range ids {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := s.absorbFamily(id, sources); err != nil {
			return fmt.Errorf("family %d: %w", id, err)
		}
		failpoint.Hit("rocks.absorb.family")
	}
	return nil
}

// absorbable looks whether the families are the same everywhere, before anything
// is changed.
func (s *Store) absorbable(ids []engine.FamilyID, sources []*Store) error {
	own := *s.families.Load()
	for _, id := range ids {
		f := own[id]
		if f == nil {
			return fmt.Errorf("family %d: %w", id, base.ErrNotFound)
		}
		if id == engine.MetaFamily {
			return fmt.Errorf("the metadata family is not absorbed: %w", base.ErrInvalid)
		}
		for i, o := range sources {
			if other := (*o.families.Load())[id]; other != nil && other.options != f.options {
				return fmt.Errorf("family %d has options %+v, and %+v in source %d: %w", id, f.options, other.options, i, base.ErrConflict)
			}
		}
	}
	return s.room(familyRoom)
}

// absorbFamily makes one family anew. The caller is inside the gates of all stores.
func (s *Store) absorbFamily(id engine.FamilyID, sources []*Store) (err error) {
	dir := filepath.Join(s.dir, absorbingDir)
	if err := os.RemoveAll(dir); err != nil { // what a crash left
		return fmt.Errorf("%w: %w", base.ErrDiskFailed, err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("%w: %w", base.ErrDiskFailed, err)
	}
	defer func() {
		if rerr := os.RemoveAll(dir); err == nil && rerr != nil {
			err = fmt.Errorf("%w: %w", base.ErrDiskFailed, rerr)
		}
	}()
	return s.orReopen(s.importFamily((*s.families.Load())[id], sources, dir))
}
