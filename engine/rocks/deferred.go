package rocks

import (
	"fmt"

	"github.com/keelstate/keelstate/engine"
)

// WhenWritable calls do under the rules of Write, for a cache that holds writes back: it
// returns a background error instead, and waits while the store or do meets a full disk.
func (s *Store) WhenWritable(do func() error) error {
	if err := s.enter("writing batch"); err != nil {
		return err
	}
	defer s.gate.leave()
	s.pay(0)
	return s.waitForSpace(func() error {
		if err := s.failed(); err != nil {
			return err
		}
		return do()
	})
}

// TryWrite is Write, except that it fails on a full disk, as Flush does.
func (s *Store) TryWrite(b *engine.Batch) error {
	if err := s.enter("writing batch"); err != nil {
		return err
	}
	defer s.gate.leave()
	if err := s.orReopen(s.writePacked(b.Bytes())); err != nil {
		return fmt.Errorf("writing batch of %d operations: %w", b.Len(), err)
	}
	return nil
}
