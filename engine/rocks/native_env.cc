// An Env without OPTIONS files, in which the syncs of a checkpoint can be left to the caller.
//
// RocksDB writes the options of all column families, and parses them again to check them, at
// every open and whenever a family is created or dropped. That is most of the cost of these
// calls, and nothing reads the file. RocksDB continues if it cannot be created.

#include "native_internal.h"
#include "rocksdb/env.h"
#include "rocksdb/file_system.h"

namespace keelstate {
namespace {

thread_local std::string unsynced;  // see ks_skip_syncs_under

bool SkipsSyncs(const std::string& path) { return !unsynced.empty() && path.rfind(unsynced, 0) == 0; }

class UnsyncedFile : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;
  rocksdb::IOStatus Sync(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return rocksdb::IOStatus::OK(); }
  rocksdb::IOStatus Fsync(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return rocksdb::IOStatus::OK(); }
};

class UnsyncedDirectory : public rocksdb::FSDirectory {
 public:
  rocksdb::IOStatus Fsync(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return rocksdb::IOStatus::OK(); }
  rocksdb::IOStatus Close(const rocksdb::IOOptions&, rocksdb::IODebugContext*) override { return rocksdb::IOStatus::OK(); }
};

class WithoutOptionsFiles : public rocksdb::FileSystemWrapper {
 public:
  WithoutOptionsFiles() : FileSystemWrapper(NewFewDescriptors()) {}

  const char* Name() const override { return "keelstate.files"; }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& o,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file, rocksdb::IODebugContext* dbg) override {
    const std::string name = path.substr(path.rfind('/') + 1);
    if (name.rfind("OPTIONS-", 0) == 0 && name.find(".dbtmp") != std::string::npos) {
      return rocksdb::IOStatus::NotSupported("Keelstate keeps no OPTIONS file; this is expected");
    }
    rocksdb::IOStatus st = FileSystemWrapper::NewWritableFile(path, o, file, dbg);
    if (st.ok() && SkipsSyncs(path)) *file = std::make_unique<UnsyncedFile>(std::move(*file));
    return st;
  }

  rocksdb::IOStatus NewDirectory(const std::string& path, const rocksdb::IOOptions& o,
                                 std::unique_ptr<rocksdb::FSDirectory>* dir, rocksdb::IODebugContext* dbg) override {
    if (!SkipsSyncs(path)) return FileSystemWrapper::NewDirectory(path, o, dir, dbg);
    *dir = std::make_unique<UnsyncedDirectory>();
    return rocksdb::IOStatus::OK();
  }
};

}  // namespace

rocksdb::Env* StoreEnv() {
  // Never freed: background threads may use it until the process exits.
  static rocksdb::Env* env = rocksdb::NewCompositeEnv(std::make_shared<WithoutOptionsFiles>()).release();
  return env;
}

}  // namespace keelstate

extern "C" void ks_reserve_flush_threads(int threads) {
  keelstate::StoreEnv()->IncBackgroundThreadsIfNeeded(threads, rocksdb::Env::HIGH);
}

extern "C" void ks_skip_syncs_under(const char* path) { keelstate::unsynced = path == nullptr ? "" : path; }
