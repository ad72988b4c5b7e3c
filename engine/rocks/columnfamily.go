package rocks

// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"maps"
	"slices"
	"strings"
	"unsafe"

	"github.com/linxGnu/grocksdb"
)

// attach gives f its column family and makes the store a holder of f.
func (s *Store) attach(f *family, handle *grocksdb.ColumnFamilyHandle) *family {
	f.handle = handle
	f.holders.Add(1)
	liveHandles.Add(1)
	C.ks_family_attach(s.c, f.ref, *cHandle(handle))
	return f
}

// release frees the family if the caller is its last holder.
func (f *family) release() {
	if f.holders.Add(-1) > 0 {
		return
	}
	C.ks_family_free(f.ref)
	if f.handle != nil {
		f.handle.Destroy()
		liveHandles.Add(-1)
	}
}

// holdFamilies returns the live families. They stay valid until release is called,
// and dropping one does not wait for that. The caller is inside the store's gate.
func (s *Store) holdFamilies() (live []*family, release func()) {
	s.mu.Lock() // excludes retire
	defer s.mu.Unlock()
	live = slices.Collect(maps.Values(*s.families.Load()))
	for _, f := range live {
		f.holders.Add(1)
	}
	return live, func() {
		for _, f := range live {
			f.release()
		}
	}
}

// publish replaces the set of live families.
func (s *Store) publish(fs families) { s.families.Store(&fs) }

func (s *Store) createFamily(f *family, options *grocksdb.Options) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.failed(); err != nil {
		return err
	}
	handle, err := s.db.CreateColumnFamily(options, familyName(f.id, f.options))
	if err != nil {
		return s.manifestFailed(classify(err))
	}
	s.publish(s.families.Load().with(s.attach(f, handle)))
	return nil
}

// dropFamily drops the column family. The caller then unpublishes and retires f.
func (s *Store) dropFamily(f *family) error {
	s.altering.Lock()
	defer s.altering.Unlock()
	if err := s.failed(); err != nil {
		return err
	}
	if err := s.db.DropColumnFamily(f.handle); err != nil {
		return s.manifestFailed(classify(err))
	}
	f.dropped = true
	C.ks_family_detach(s.c, f.ref)
	return nil
}

// manifestFailed returns err, and makes an I/O error the background error. RocksDB
// does not tell the listener when the MANIFEST write for a column family fails,
// although a concurrent flush can be lost with it.
func (s *Store) manifestFailed(err error) error {
	if strings.HasPrefix(err.Error(), ioError) {
		text := C.CString(err.Error())
		defer C.free(unsafe.Pointer(text))
		C.ks_latch_error(s.c, text)
	}
	return err
}
