package rocks

// #include "native.h"
import "C"

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

var _ engine.Trimmer = (*Store)(nil)

// Trim implements engine.Trimmer. In a family with files that reach outside the range, it compacts those
// and level 0.
func (s *Store) Trim(ctx context.Context, lo, hi []byte) error {
	if err := s.enter("trimming"); err != nil {
		return err
	}
	defer s.gate.leave()
	defer s.holdMerges()()
	defer cancelWith(ctx)()
	if err := s.orReopen(s.flush()); err != nil {
		return err
	}
	live, release := s.holdFamilies()
	defer release()
	for _, f := range live {
		if f.id == engine.MetaFamily {
			continue
		}
		err := s.orReopen(take(C.ks_trim(s.c, f.ref, nativeRange(lo, hi))))
		if err != nil && !errors.Is(err, base.ErrNotFound) { // the family may have been dropped meanwhile
			return fmt.Errorf("trimming family %d of store %s: %w", f.id, s.dir, err)
		}
	}
	return nil
}
