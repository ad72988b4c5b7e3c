// Compaction of a store on demand, from files alone.
//
// DB::CompactRange would do it, but it flushes first, and RocksDB 7.8 chooses
// the column families of that atomic flush before it waits for the batch that is
// being written: of a batch that is the first since the last flush, only the
// families that it had reached so far would become durable (RO1). So the flush
// is our own, and then CompactFiles, which flushes nothing.

#include <algorithm>
#include <chrono>
#include <set>

#include "native_internal.h"
#include "rocksdb/db.h"
#include "rocksdb/metadata.h"

namespace keelstate {

using rocksdb::Status;

// One compaction takes so many bytes of its level, so that others can run
// between two of them and its output needs little room.
static const uint64_t kChunkBytes = 512 << 20;

// The files of a level may belong to a compaction that runs: the wait for its
// end, and how often in a row it is taken.
static const auto kBusyWait = std::chrono::milliseconds(100);
static const int kBusyTries = 6000;

// Bounds the passes over one level. Beside a writer that keeps RocksDB compacting into a level,
// each pass may lose its files again.
static const int kLevelPasses = 16;

uint64_t NewestFile(const Family& f) {
  rocksdb::ColumnFamilyMetaData meta;
  f.db->GetColumnFamilyMetaData(f.handle, &meta);
  uint64_t newest = 0;
  for (auto& level : meta.levels) {
    for (auto& file : level.files) newest = std::max(newest, file.file_number);
  }
  return newest;
}

int LevelBelow(const rocksdb::ColumnFamilyMetaData& meta, int from) {
  const int levels = static_cast<int>(meta.levels.size());
  for (int to = from + 1; to < levels; to++) {
    if (!meta.levels[to].files.empty()) return to;
  }
  return from == 0 ? levels - 1 : from;
}

// Chunk returns wanted files of a level that no compaction has; others: one has
// some.
static std::vector<std::string> Chunk(const Family& f, int from, bool single, const Wanted& wanted, bool* others) {
  rocksdb::ColumnFamilyMetaData meta;
  f.db->GetColumnFamilyMetaData(f.handle, &meta);
  std::vector<std::string> files;
  uint64_t bytes = 0;
  for (auto& file : meta.levels[from].files) {
    if (!wanted(file)) continue;
    if (file.being_compacted) {
      *others = true;
    } else if (from == 0 || (bytes < kChunkBytes && !(single && bytes > 0))) {  // files of level 0 overlap
      files.push_back(file.relative_filename);
      bytes += file.size;
    }
  }
  return files;
}

// What the family's options say for a level. RocksDB would assert that it is not above the base level.
static rocksdb::CompressionType CompressionOf(const Family& f, int level) {
  const rocksdb::Options o = f.db->GetOptions(f.handle);
  if (o.compression_per_level.empty()) return o.compression;
  uint64_t base = 1;
  f.db->GetIntProperty(f.handle, "rocksdb.base-level", &base);
  const int last = static_cast<int>(o.compression_per_level.size()) - 1;
  return o.compression_per_level[std::clamp(level - static_cast<int>(base) + 1, 0, last)];
}

static thread_local std::atomic<bool> cancelled{false};

Status CompactLevel(ks_store* s, const Family& f, int from, int to, bool single, const Wanted& wanted,
                    const RoomCheck& room) {
  for (int busy = 0;;) {
    if (s->interrupted.load()) return Status::ShutdownInProgress("closing the store");
    if (cancelled.load()) return Status::Incomplete("cancelled");
    bool others = false;
    std::vector<std::string> files = Chunk(f, from, single, wanted, &others);
    if (files.empty() && !others) return Status::OK();
    Status st = Status::Aborted();
    if (!files.empty()) {
      rocksdb::CompactionOptions o;
      o.compression = CompressionOf(f, to);
      // The default is one file of any size, which incremental checkpoints cannot reuse in part.
      o.output_file_size_limit = f.db->GetOptions(f.handle).target_file_size_base;
      st = room ? room(files) : Status::OK();
      if (st.ok()) st = f.db->CompactFiles(o, f.handle, files, to);
    }
    if (st.ok()) {
      busy = 0;
      continue;
    }
    // A compaction of RocksDB itself has the files, or has just removed them.
    bool taken = st.IsAborted() || st.IsInvalidArgument();
    if (!taken || ++busy > kBusyTries) return st;
    s->watch->AwaitCompaction(kBusyWait);
  }
}

// Waits for the compactions of a family that run now. They have read the expiry horizon
// already, and their output would pass for files that are new.
static Status AwaitRunning(ks_store* s, const Family& f) {
  std::set<uint64_t> inputs;
  for (int waits = 0; waits <= kBusyTries; waits++) {
    if (s->interrupted.load()) return Status::ShutdownInProgress("closing the store");
    if (cancelled.load()) return Status::Incomplete("cancelled");
    rocksdb::ColumnFamilyMetaData meta;
    f.db->GetColumnFamilyMetaData(f.handle, &meta);
    std::set<uint64_t> left;
    for (auto& level : meta.levels) {
      for (auto& file : level.files) {
        if (file.being_compacted && (waits == 0 || inputs.count(file.file_number) > 0)) left.insert(file.file_number);
      }
    }
    if (left.empty()) return Status::OK();
    inputs.swap(left);
    s->watch->AwaitCompaction(kBusyWait);
  }
  return Status::Aborted("another compaction does not end");
}

// A pass takes the files that exist when it begins, so that it ends beside a writer. RocksDB may
// meanwhile merge some of them into a new file of the same level. Sequence numbers survive that,
// so they tell whether another pass is needed.
Status CompactLevels(const Family& f, const LevelStep& step) {
  const uint64_t begun = NewestFile(f), sequence = f.db->GetLatestSequenceNumber();
  const auto hasOldRows = [sequence](const rocksdb::SstFileMetaData& file) { return file.smallest_seqno <= sequence; };
  for (int from = 0; from < f.db->NumberLevels(f.handle); from++) {
    for (int pass = 0; pass < kLevelPasses; pass++) {
      rocksdb::ColumnFamilyMetaData meta;
      f.db->GetColumnFamilyMetaData(f.handle, &meta);
      const auto& files = meta.levels[from].files;
      if (std::none_of(files.begin(), files.end(), hasOldRows)) break;
      const int to = LevelBelow(meta, from);
      // What has just been moved to the last level is new already.
      const uint64_t newest = to == from ? begun : NewestFile(f);
      const Status st =
          step(from, to, [newest](const rocksdb::SstFileMetaData& file) { return file.file_number <= newest; });
      if (!st.ok() || to == from) return st;
    }
  }
  return Status::OK();
}

static Status CompactFamily(ks_store* s, const Family& f) {
  if (Status st = AwaitRunning(s, f); !st.ok()) return st;
  if (IsTight(f)) return CompactTightly(s, f);
  return CompactLevels(
      f, [&](int from, int to, const Wanted& wanted) { return CompactLevel(s, f, from, to, false, wanted); });
}

}  // namespace keelstate

using namespace keelstate;

extern "C" ks_status ks_compact(ks_store* s, ks_family* f) {
  return Guarded([&] {
    Status st = CompactFamily(s, *f);
    return st.IsColumnFamilyDropped() ? OK() : FromRocks(st);
  });
}

extern "C" void* ks_cancel_flag() { return &cancelled; }

extern "C" void ks_set_cancelled(void* flag, int value) { static_cast<std::atomic<bool>*>(flag)->store(value != 0); }

extern "C" void ks_pause_compactions_for_test(ks_store* s, uint32_t levels) { s->watch->Pause(levels); }

extern "C" void ks_compaction_waits_for_test(ks_store* s, uint64_t* paused, uint64_t* waits) {
  *paused = s->watch->paused.load();
  *waits = s->watch->waits.load();
}
