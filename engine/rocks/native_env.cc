// An Env without OPTIONS files.
//
// RocksDB writes the options of all column families, and parses them again to check them, at
// every open and whenever a family is created or dropped. That is most of the cost of these
// calls, and nothing reads the file. RocksDB continues if it cannot be created.

#include "native_internal.h"
#include "rocksdb/env.h"
#include "rocksdb/file_system.h"

namespace keelstate {
namespace {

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
    return FileSystemWrapper::NewWritableFile(path, o, file, dbg);
  }
};

}  // namespace

rocksdb::Env* StoreEnv() {
  // Never freed: background threads may use it until the process exits.
  static rocksdb::Env* env = rocksdb::NewCompositeEnv(std::make_shared<WithoutOptionsFiles>()).release();
  return env;
}

}  // namespace keelstate
