// The C++ objects behind the handles of RocksDB's C API. Each handle is a struct,
// private to RocksDB, that starts with the object or a pointer to it.
// TestHandleLayouts fails if that changes.
#pragma once

#include "rocksdb/db.h"
#include "rocksdb/version.h"
#include "rocksdb/write_batch.h"

namespace keelstate {

// The layout of rocksdb_column_family_handle_t. An import allocates one.
struct FamilyHandle {
  rocksdb::ColumnFamilyHandle* rep;
#if ROCKSDB_MAJOR >= 9
  bool immortal = false;
#endif
};

inline rocksdb::Options& OptionsOf(void* h) { return *static_cast<rocksdb::Options*>(h); }
inline rocksdb::WriteBatch& BatchOf(void* h) { return *static_cast<rocksdb::WriteBatch*>(h); }
inline rocksdb::DB* DatabaseOf(void* h) { return *static_cast<rocksdb::DB**>(h); }
inline rocksdb::ColumnFamilyHandle* FamilyOf(void* h) { return static_cast<FamilyHandle*>(h)->rep; }
inline const rocksdb::Snapshot* SnapshotOf(void* h) { return *static_cast<const rocksdb::Snapshot**>(h); }

}  // namespace keelstate
