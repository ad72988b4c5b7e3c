package rocks

// #include "native.h"
import "C"

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// SetHorizon implements engine.Expirer for the compactions that start from now on.
func (s *Store) SetHorizon(id engine.FamilyID, horizon uint64) error {
	return s.inFamily(id, "setting the expiry horizon", func(f *family) error {
		C.ks_family_set_horizon(f.ref, C.uint64_t(horizon))
		return nil
	})
}

// DropExpired implements engine.Expirer by rewriting every file of the family.
func (s *Store) DropExpired(ctx context.Context, id engine.FamilyID) error {
	if err := s.enter("expiring values"); err != nil {
		return err
	}
	defer s.gate.leave()
	defer s.holdMerges()()
	defer cancelWith(ctx)()
	live, release := s.holdFamilies()
	defer release()
	for _, f := range live {
		if f.id == id {
			return s.orReopen(take(C.ks_compact(s.c, f.ref)))
		}
	}
	return fmt.Errorf("expiring values of family %d: %w", id, base.ErrNotFound)
}
