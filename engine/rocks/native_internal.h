// What the translation units behind native.h share.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdlib>
#include <cstring>
#include <functional>
#include <memory>
#include <mutex>
#include <new>
#include <string>
#include <unordered_map>
#include <vector>

#include "native.h"
#include "native_handles.h"
#include "native_parts.h"
#include "rocksdb/cache.h"
#include "rocksdb/listener.h"
#include "rocksdb/metadata.h"
#include "rocksdb/sst_partitioner.h"
#include "rocksdb/write_buffer_manager.h"

namespace keelstate {

extern std::atomic<int64_t> live_objects;

// Counted adds its bearer to ks_live_objects.
struct Counted {
  Counted() { live_objects.fetch_add(1, std::memory_order_relaxed); }
  ~Counted() { live_objects.fetch_sub(1, std::memory_order_relaxed); }
  Counted(const Counted&) = delete;
  Counted& operator=(const Counted&) = delete;
};

ks_status MakeStatus(int code, const std::string& message);
ks_status FromRocks(const rocksdb::Status& s);
inline ks_status OK() { return ks_status{KS_OK, nullptr}; }

// Guarded runs f and turns exceptions (memory exhausted) into a status, since
// none may cross into Go.
template <typename F>
ks_status Guarded(F f) {
  try {
    return f();
  } catch (const std::exception& e) {
    return MakeStatus(KS_INTERNAL, std::string("native exception: ") + e.what());
  }
}

// NewLog is what a database that is opened in dir writes its LOG with.
std::shared_ptr<rocksdb::Logger> NewLog(const std::string& dir);

std::shared_ptr<rocksdb::FileChecksumGenFactory> NewFileChecksums();

// The Env of all stores (native_env.cc).
rocksdb::Env* StoreEnv();

// The default file system, within the limit of ks_limit_table_files.
std::shared_ptr<rocksdb::FileSystem> NewFewDescriptors();

// Watch follows flushes and background errors. RocksDB 7.8 does not come back from
// one as it was (DESIGN.md, Errors), so that the first stands as long as the
// database is open.
class Watch : public rocksdb::EventListener {
 public:
  void OnFlushBegin(rocksdb::DB*, const rocksdb::FlushJobInfo&) override;
  void OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo&) override;
  void OnBackgroundError(rocksdb::BackgroundErrorReason, rocksdb::Status* s) override;
  // On a full disk RocksDB would poll for space and recover by itself, whatever
  // max_bgerror_resume_count says.
  void OnErrorRecoveryBegin(rocksdb::BackgroundErrorReason, rocksdb::Status, bool* auto_recovery) override {
    *auto_recovery = false;
  }
  // OnCompactionBegin has RocksDB's own compactions give way to everything else.
  void OnCompactionBegin(rocksdb::DB*, const rocksdb::CompactionJobInfo&) override;
  void OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo&) override;
  // Latch lets an error stand, unless one stands already.
  void Latch(const std::string& text);
  // Error is what stands.
  ks_status Error();
  // AwaitCompaction returns when a compaction has ended, or after the time.
  void AwaitCompaction(std::chrono::milliseconds atMost);
  // See ks_pause_compactions_for_test.
  void Pause(uint32_t levels);

  std::atomic<uint64_t> paused{0}, waits{0};  // see ks_compaction_waits_for_test
  std::atomic<uint64_t> last_flush_micros{0};
  std::atomic<uint64_t> range_deletions{0};  // see ks_range_deletions
  std::atomic<rocksdb::DB*> db{nullptr};  // once it is open

 private:
  bool WritesStopped();
  void WaitWhilePaused(int level);

  std::atomic<int64_t> begun_{0};
  std::atomic<bool> failed_{false};
  std::mutex mu_;
  std::string error_;
  std::condition_variable compacted_;
  uint64_t compactions_ = 0;
  uint32_t paused_levels_ = 0;
};

}  // namespace keelstate

struct ks_driver : keelstate::Counted {
  std::shared_ptr<rocksdb::Cache> cache;
  std::shared_ptr<rocksdb::WriteBufferManager> buffers;
};

struct ks_family : keelstate::Counted {
  ks_family_options options;
  const std::shared_ptr<keelstate::Switches> switches = std::make_shared<keelstate::Switches>();
  mutable std::atomic<uint64_t> gets{0}, prefix_scans{0}, absent{0}, ordered_scans{0};  // see ks_usage
  std::atomic<uint64_t> settled{UINT64_MAX};  // the version that ks_merge_small_files need not look at again
  mutable std::atomic<bool> watched{true};  // see ks_backlog
  // Both are borrowed from grocksdb.
  rocksdb::DB* db = nullptr;
  rocksdb::ColumnFamilyHandle* handle = nullptr;
};

struct ks_store : keelstate::Counted {
  const std::shared_ptr<keelstate::Watch> watch = std::make_shared<keelstate::Watch>();
  rocksdb::DB* db = nullptr;  // borrowed from grocksdb
  std::mutex mu;              // guards families
  std::unordered_map<uint32_t, const ks_family*> families;
  // Stops manual compactions for good.
  std::atomic<bool> interrupted{false};
};

namespace keelstate {

using Family = ks_family;

// Which files of a level a compaction takes.
using Wanted = std::function<bool(const rocksdb::SstFileMetaData&)>;

// Fails if the disk has no room to compact these files.
using RoomCheck = std::function<rocksdb::Status(const std::vector<std::string>& files)>;

// Compacts the wanted files of a level into a level, all together or, with single
// set, one by one: RocksDB takes all between two files that it is given. What it
// writes must not be wanted, or it does not end. It waits for compactions that
// have such files.
rocksdb::Status CompactLevel(ks_store* s, const Family& f, int from, int to, bool single, const Wanted& wanted,
                             const RoomCheck& room = nullptr);

// Compacts the wanted files of a level into the level `to`, or into an empty one above it.
using LevelStep = std::function<rocksdb::Status(int from, int to, const Wanted& wanted)>;

// Moves all rows that are in files now down to the last level that has any, and writes the
// older files of that level anew.
rocksdb::Status CompactLevels(const Family& f, const LevelStep& step);

// The next level with files; the last level for files of level 0 that are alone;
// the level itself if it is the lowest with files.
int LevelBelow(const rocksdb::ColumnFamilyMetaData& meta, int from);

// Makes manual compactions follow Switches::cuts (native_tight.cc).
std::shared_ptr<rocksdb::SstPartitionerFactory> NewCuts(std::shared_ptr<Switches> switches);

// Whether the disk may lack the room to compact a family in large steps.
bool IsTight(const Family& f);

// Compacts a family in steps of about one file, and fails with NoSpace before one that may not fit.
rocksdb::Status CompactTightly(ks_store* s, const Family& f);

// The highest number of a file of the family.
uint64_t NewestFile(const Family& f);

}  // namespace keelstate
