package rocks

// #include "native.h"
// #cgo noescape ks_unpack_batch
// #cgo nocallback ks_unpack_batch
import "C"

import (
	"sync"

	"github.com/linxGnu/grocksdb"
)

// writer is what a store needs to write batches. Its lock is held around each write
// and around a checkpoint: RocksDB chooses the families of a checkpoint's flush
// without waiting for the batch in progress, and would flush a part of it (RO1).
type writer struct {
	sync.Mutex
	options *grocksdb.WriteOptions
	batch   *grocksdb.WriteBatch // reused for each write
	c       *C.rocksdb_writebatch_t
}

func (w *writer) init() {
	w.options = grocksdb.NewDefaultWriteOptions()
	w.options.DisableWAL(true)
	w.renewBatch()
}

func (w *writer) renewBatch() {
	if w.batch != nil {
		w.batch.Destroy()
	}
	w.batch = grocksdb.NewWriteBatch()
	w.c = (*C.rocksdb_writebatch_t)(*cHandle(w.batch))
}

func (w *writer) destroy() {
	w.batch.Destroy()
	w.options.Destroy()
}

// writePacked writes the bytes of an engine.Batch. C++ unpacks them, because
// grocksdb needs one cgo call for each operation.
func (s *Store) writePacked(packed []byte) error {
	w := &s.writer
	w.Lock()
	defer w.Unlock()
	if len(packed) > maxScratch {
		defer w.renewBatch() // do not keep a large buffer
	}
	if err := take(C.ks_unpack_batch(s.c, chars(packed), C.size_t(len(packed)), w.c)); err != nil {
		return err
	}
	defer s.noteWrite(len(packed))
	defer s.charge(len(packed))
	return s.writeLocked(w.batch)
}

// writeLocked writes a batch. The caller holds the writer's lock.
func (s *Store) writeLocked(batch *grocksdb.WriteBatch) error {
	err := s.db.Write(s.writer.options, batch)
	if err == nil {
		return nil
	}
	// A stalled write reports only that it stopped waiting, not why.
	if cause := s.failed(); cause != nil {
		return cause
	}
	return classify(err)
}
