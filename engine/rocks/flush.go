package rocks

// #include "native.h"
import "C"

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
