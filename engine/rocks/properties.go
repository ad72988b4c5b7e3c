package rocks

import (
	"strconv"

	"github.com/keelstate/keelstate/engine"
)

const (
	propKeys               = "rocksdb.estimate-num-keys"
	propDiskBytes          = "rocksdb.live-sst-files-size"
	propMemtableBytes      = "rocksdb.size-all-mem-tables"
	propPendingCompaction  = "rocksdb.estimate-pending-compaction-bytes"
	propLevel0Files        = "rocksdb.num-files-at-level0"
	propWriteStopped       = "rocksdb.is-write-stopped"
	propDelayedWriteRate   = "rocksdb.actual-delayed-write-rate"
	propActiveEntries      = "rocksdb.num-entries-active-mem-table"
	propImmutableMemtables = "rocksdb.num-immutable-mem-table"
)

// property returns a numeric property of a family, or 0 if RocksDB has none.
// It parses text, because GetIntPropertyCF does not serve propLevel0Files.
func (s *Store) property(f *family, name string) uint64 {
	n, _ := strconv.ParseUint(s.db.GetPropertyCF(name, f.handle), 10, 64)
	return n
}

func (s *Store) addStats(st *engine.Stats, f *family) {
	st.ByFamilyBytes[f.id] = s.property(f, propDiskBytes)
	st.DiskBytes += st.ByFamilyBytes[f.id]
	st.Keys += s.property(f, propKeys)
	st.ByFamilyMemtableBytes[f.id] = s.property(f, propMemtableBytes)
	st.MemtableBytes += st.ByFamilyMemtableBytes[f.id]
	st.PendingCompact += s.property(f, propPendingCompaction)
	st.Level0Files += int(s.property(f, propLevel0Files))
	st.WriteStalled = st.WriteStalled || s.property(f, propWriteStopped) != 0 || s.property(f, propDelayedWriteRate) != 0
}

// Healthy reports whether the store is open and has no background error.
func (s *Store) Healthy() bool {
	if !s.gate.enter() {
		return false
	}
	defer s.gate.leave()
	return s.failed() == nil
}
