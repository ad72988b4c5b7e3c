// A bound on the descriptors of all stores.
//
// RocksDB bounds the open SST files of each database, not of the process, and keeps a
// directory open for every column family. Here an SST file may lose its descriptor between
// reads, and a directory has one only while it is synced.

#include <algorithm>
#include <list>
#include <shared_mutex>

#include "native_internal.h"
#include "rocksdb/file_system.h"

namespace keelstate {
namespace {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

class PooledFile;

// The files that have a descriptor, the next to lose it first.
struct Pool {
  std::mutex mu;
  std::list<const PooledFile*> open;
  size_t limit = SIZE_MAX;

  void Trim();
};

Pool& ThePool() {
  static Pool* pool = new Pool;  // never freed, like the Env
  return *pool;
}

// Lock order: a file's mu_ before the pool's, which only tries the files' locks.
class PooledFile : public rocksdb::FSRandomAccessFile {
 public:
  PooledFile(rocksdb::FileSystem* fs, std::string path, const rocksdb::FileOptions& o) : fs_(fs), path_(std::move(path)), options_(o) {}

  ~PooledFile() override {
    std::lock_guard<std::mutex> lock(ThePool().mu);
    if (file_) ThePool().open.erase(place_);
  }

  // Runs f on the open file.
  template <typename F>
  IOStatus With(F f) const {
    used_.store(true, std::memory_order_relaxed);
    {
      std::shared_lock<std::shared_mutex> lock(mu_);
      if (file_) return f(file_.get());
    }
    std::unique_lock<std::shared_mutex> lock(mu_);
    if (!file_) {
      IOStatus s = fs_->NewRandomAccessFile(path_, options_, &file_, nullptr);
      if (!s.ok()) return s;
      if (hint_ != kNormal) file_->Hint(hint_);
      std::lock_guard<std::mutex> pool(ThePool().mu);
      ThePool().Trim();
      place_ = ThePool().open.insert(ThePool().open.end(), this);
    }
    return f(file_.get());
  }

  IOStatus Open() {
    return With([&](FSRandomAccessFile*) { return fs_->GetFileSize(path_, IOOptions(), &size_, nullptr); });
  }

  // Closes the descriptor unless it is in use, or was used since the last call.
  bool TryClose() const {
    if (used_.exchange(false, std::memory_order_relaxed) || !mu_.try_lock()) return false;
    file_.reset();
    mu_.unlock();
    return true;
  }

  IOStatus Read(uint64_t offset, size_t n, const IOOptions& o, rocksdb::Slice* result, char* scratch, IODebugContext* dbg) const override {
    IOStatus s = With([&](FSRandomAccessFile* f) { return f->Read(offset, n, o, result, scratch, dbg); });
    // RocksDB's readahead does not check for a short read: it uses the stale rest of its buffer, or asserts.
    if (s.ok() && offset + result->size() < std::min<uint64_t>(offset + n, size_)) {
      return IOStatus::Corruption("the file was truncated while it was open", path_);
    }
    return s;
  }

  IOStatus MultiRead(rocksdb::FSReadRequest* requests, size_t n, const IOOptions& o, IODebugContext* dbg) override {
    return With([&](FSRandomAccessFile* f) { return f->MultiRead(requests, n, o, dbg); });
  }

  IOStatus Prefetch(uint64_t offset, size_t n, const IOOptions& o, IODebugContext* dbg) override {
    return With([&](FSRandomAccessFile* f) { return f->Prefetch(offset, n, o, dbg); });
  }

  void Hint(AccessPattern pattern) override {
    std::unique_lock<std::shared_mutex> lock(mu_);
    hint_ = pattern;
    if (file_) file_->Hint(pattern);
  }

 private:
  rocksdb::FileSystem* const fs_;
  const std::string path_;
  const rocksdb::FileOptions options_;
  uint64_t size_ = 0;  // at Open
  AccessPattern hint_ = kNormal;
  mutable std::shared_mutex mu_;
  mutable std::unique_ptr<rocksdb::FSRandomAccessFile> file_;
  mutable std::list<const PooledFile*>::iterator place_;
  mutable std::atomic<bool> used_{false};
};

// Makes room for one more. Files that are being read stay open, so the limit may be
// exceeded by the number of threads.
void Pool::Trim() {
  for (size_t tries = 2 * open.size(); tries > 0 && open.size() >= limit; tries--) {
    if (open.front()->TryClose()) {
      open.pop_front();
    } else {
      open.splice(open.end(), open, open.begin());
    }
  }
}

class ClosedDirectory : public rocksdb::FSDirectory {
 public:
  ClosedDirectory(rocksdb::FileSystem* fs, std::string path) : fs_(fs), path_(std::move(path)) {}

  IOStatus Fsync(const IOOptions& o, IODebugContext* dbg) override { return FsyncWithDirOptions(o, dbg, rocksdb::DirFsyncOptions()); }

  IOStatus FsyncWithDirOptions(const IOOptions& o, IODebugContext* dbg, const rocksdb::DirFsyncOptions& why) override {
    std::unique_ptr<rocksdb::FSDirectory> dir;
    IOStatus s = fs_->NewDirectory(path_, o, &dir, dbg);
    return s.ok() ? dir->FsyncWithDirOptions(o, dbg, why) : s;
  }

  IOStatus Close(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }

 private:
  rocksdb::FileSystem* const fs_;
  const std::string path_;
};

class FewDescriptors : public rocksdb::FileSystemWrapper {
 public:
  FewDescriptors() : FileSystemWrapper(rocksdb::FileSystem::Default()) {}

  const char* Name() const override { return "keelstate.descriptors"; }

  IOStatus NewRandomAccessFile(const std::string& path, const rocksdb::FileOptions& o, std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                               IODebugContext*) override {
    auto pooled = std::make_unique<PooledFile>(target(), path, o);
    IOStatus s = pooled->Open();
    if (s.ok()) *file = std::move(pooled);
    return s;
  }

  IOStatus NewDirectory(const std::string& path, const IOOptions&, std::unique_ptr<rocksdb::FSDirectory>* dir, IODebugContext*) override {
    *dir = std::make_unique<ClosedDirectory>(target(), path);
    return IOStatus::OK();
  }
};

}  // namespace

std::shared_ptr<rocksdb::FileSystem> NewFewDescriptors() { return std::make_shared<FewDescriptors>(); }

}  // namespace keelstate

extern "C" void ks_limit_table_files(size_t limit) {
  keelstate::Pool& pool = keelstate::ThePool();
  std::lock_guard<std::mutex> lock(pool.mu);
  pool.limit = limit;
  pool.Trim();
}
