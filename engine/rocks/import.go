package rocks

// #include <stdlib.h>
// #include "native.h"
import "C"

import (
	"errors"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/keelstate/keelstate/engine"
)

// importFamily replaces old with a family built from its files and those of the
// sources, which it first links into dir. The caller is inside all stores' gates.
func (s *Store) importFamily(old *family, sources []*Store, dir string) error {
	f, options, err := s.driver.newFamily(old.id, old.options)
	if err != nil {
		return err
	}
	defer f.release()
	defer options.Destroy()
	cdir := C.CString(dir)
	defer C.free(unsafe.Pointer(cdir))
	job := C.ks_import_new(s.c, *cHandle(options), cdir)
	defer C.ks_import_free(job)

	var files C.size_t
	if err := s.exportFamily(f.id, job, &files); err != nil {
		return err
	}
	own := files
	for _, source := range sources {
		if err := source.exportFamily(f.id, job, &files); err != nil {
			return err
		}
	}
	if files == own {
		return nil
	}
	return s.replaceFamily(old, f, job)
}

// exportFamily adds the store's files of a family, if it has the family, to an
// import, and updates the import's number of files.
func (s *Store) exportFamily(id engine.FamilyID, job *C.ks_import, files *C.size_t) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	f := (*s.families.Load())[id]
	if f == nil || !f.gate.enter() {
		return nil
	}
	defer f.gate.leave()
	if err := s.flushLocked(); err != nil {
		return err
	}
	// A compaction must not delete a file before it is linked.
	if err := s.db.DisableFileDeletions(); err != nil {
		return classify(err)
	}
	err := take(C.ks_import_add(job, f.ref, files))
	return errors.Join(err, classify(s.db.EnableFileDeletions(false)))
}

// replaceFamily drops old and imports f. If the import fails, the store has neither.
func (s *Store) replaceFamily(old, f *family, job *C.ks_import) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.dropFamily(old); err != nil {
		return err
	}
	defer s.retire(old)
	name := C.CString(familyName(f.id, f.options))
	defer C.free(unsafe.Pointer(name))
	handle := new(grocksdb.ColumnFamilyHandle)
	if err := take(C.ks_import_run(job, name, cHandle(handle))); err != nil {
		s.publish(s.families.Load().without(old.id))
		return s.manifestFailed(err)
	}
	s.publish(s.families.Load().with(s.attach(f, handle)))
	return nil
}
