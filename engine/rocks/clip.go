package rocks

// #include "native.h"
import "C"

import (
	"errors"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/base"
)

// maxClipRepeats bounds the extra passes of a clip over one family.
const maxClipRepeats = 16

// clipFamily removes a family's keys outside [lo, hi). A nil hi means no end.
func (s *Store) clipFamily(id engine.FamilyID, lo, hi []byte) error {
	if err := s.flush(); err != nil {
		return err
	}
	f, err := s.enterFamily(*s.families.Load(), id)
	if err != nil {
		return err
	}
	defer f.gate.leave()
	keep := nativeRange(lo, hi)
	if err := take(C.ks_clip_drop_files(s.c, f.ref, keep)); err != nil {
		return err
	}
	// Both tombstones in one level 0 file would pull the whole range into the
	// compaction. If level 0 has files, that happens anyway and one pass is enough.
	passes := []C.int{C.KS_BELOW, C.KS_ABOVE}
	if s.property(f, propLevel0Files) > 0 {
		passes = []C.int{C.KS_BELOW | C.KS_ABOVE}
	}
	for _, sides := range passes {
		if err := s.deleteOutside(f, keep, sides); err != nil {
			return err
		}
		if err := take(C.ks_clip_settle(s.c, f.ref, keep)); err != nil {
			return err
		}
	}
	// RocksDB's own compactions may have put such files where a pass had been. Nothing
	// is written meanwhile, so they run out of work.
	for range maxClipRepeats {
		if err := take(C.ks_clip_check(s.c, f.ref, keep)); !errors.Is(err, base.ErrInternal) {
			return err
		}
		if err := take(C.ks_clip_settle(s.c, f.ref, keep)); err != nil {
			return err
		}
	}
	return take(C.ks_clip_check(s.c, f.ref, keep))
}

// deleteOutside writes and flushes range tombstones for the given sides of keep.
func (s *Store) deleteOutside(f *family, keep C.ks_range, sides C.int) error {
	batch := grocksdb.NewWriteBatch()
	defer batch.Destroy()
	if err := take(C.ks_clip_tombstones(s.c, f.ref, keep, sides, *cHandle(batch))); err != nil || batch.Count() == 0 {
		return err
	}
	s.writer.Lock()
	err := s.writeLocked(batch)
	s.writer.Unlock()
	if err != nil {
		return err
	}
	return s.flush()
}

func nativeRange(lo, hi []byte) C.ks_range {
	// Copies, because cgo refuses a struct that points into an object with pointers.
	keep := C.ks_range{
		lo: chars([]byte(string(lo))), lo_len: C.size_t(len(lo)),
		hi: chars([]byte(string(hi))), hi_len: C.size_t(len(hi)),
	}
	if hi != nil {
		keep.has_hi = 1
	}
	return keep
}
