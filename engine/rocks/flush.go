package rocks

// #include "native.h"
import "C"

import (
	"fmt"

	"github.com/keelstate/keelstate/internal/base"
)

func (s *Store) flush() error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	return s.flushLocked()
}

// flushLocked names all families, which makes RocksDB choose among them between
// two batches (RO1). The caller holds s.flushing.
func (s *Store) flushLocked() error {
	live, release := s.holdFamilies()
	defer release()
	refs := make([]*C.ks_family, len(live))
	for i, f := range live {
		refs[i] = f.ref
	}
	return take(C.ks_flush(s.c, &refs[0], C.size_t(len(refs))))
}

// linkFiles flushes and creates a RocksDB checkpoint in dir.
func (s *Store) linkFiles(dir string) error {
	checkpoint, err := s.db.NewCheckpoint()
	if err != nil {
		return classify(err)
	}
	defer checkpoint.Destroy()
	s.flushing.Lock()
	defer s.flushing.Unlock()
	// Flush most data while writes continue, so that the writer waits only briefly.
	if err := s.flushLocked(); err != nil {
		return err
	}
	s.writer.Lock()
	defer s.writer.Unlock()
	// Flush the rest too. The checkpoint's own flush would wait out a write stall (RO9).
	if err := s.flushLocked(); err != nil {
		return err
	}
	if err := checkpoint.CreateCheckpoint(dir, 0); err != nil {
		return classify(err)
	}
	if err := s.failed(); err != nil {
		return err
	}
	return s.checkFlushed()
}

// checkFlushed fails if a memtable holds entries. The caller holds the writer's lock.
func (s *Store) checkFlushed() error {
	live, release := s.holdFamilies()
	defer release()
	for _, f := range live {
		for _, name := range []string{propActiveEntries, propImmutableMemtables} {
			if n := s.db.GetPropertyCF(name, f.handle); n != "0" {
				return fmt.Errorf("a flush left %s at %q in family %d: %w", name, n, f.id, base.ErrInternal)
			}
		}
	}
	return nil
}

// compact flushes and then rewrites the files of every family.
func (s *Store) compact() error {
	defer s.holdMerges()()
	if err := s.flush(); err != nil {
		return err
	}
	live, release := s.holdFamilies()
	defer release()
	for _, f := range live {
		if err := take(C.ks_compact(s.c, f.ref)); err != nil {
			return err
		}
	}
	return nil
}
