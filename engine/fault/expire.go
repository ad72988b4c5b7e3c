package fault

import (
	"context"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// SetHorizon implements engine.Expirer; it fails with base.ErrUnsupported if the
// store below does not.
func (s *Store) SetHorizon(f engine.FamilyID, horizon uint64) error {
	return s.expire(func(e engine.Expirer) error { return e.SetHorizon(f, horizon) })
}

// DropExpired implements engine.Expirer. For faults it counts as a compaction.
func (s *Store) DropExpired(ctx context.Context, f engine.FamilyID) error {
	return s.expire(func(e engine.Expirer) error {
		return s.plan.run(OpCompact, s.dir, func() error { return e.DropExpired(ctx, f) })
	})
}

func (s *Store) expire(do func(engine.Expirer) error) error {
	e, ok := s.Store.(engine.Expirer)
	if !ok {
		return fmt.Errorf("expiring values in %s: %w", s.dir, base.ErrUnsupported)
	}
	return do(e)
}
