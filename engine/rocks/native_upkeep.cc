// The merging of small files, and the counts that upkeep.go and throttle.go act on.
//
// RocksDB moves a file that overlaps no other down without rewriting it. Keys that only
// ascend, as those of a list do, would leave one file for every flush.

#include <algorithm>
#include <sstream>

#include "native_internal.h"

namespace keelstate {
namespace {

constexpr size_t kRunFiles = 8;

uint64_t Number(const Family& f, const std::string& property) {
  uint64_t value = 0;
  f.db->GetIntProperty(f.handle, property, &value);
  return value;
}

// SmallRun returns neighbours on a level that are worth merging: together they fit one file,
// and none has more than half of their bytes, so that a byte is rewritten a few times only.
std::vector<std::string> SmallRun(const std::vector<rocksdb::SstFileMetaData>& files, uint64_t fileBytes) {
  for (size_t first = 0; first + kRunFiles <= files.size(); first++) {
    uint64_t bytes = 0, largest = 0;
    size_t count = 0;
    for (size_t i = first; i < files.size() && !files[i].being_compacted && bytes + files[i].size <= fileBytes; i++) {
      bytes += files[i].size;
      largest = std::max(largest, files[i].size);
      if (2 * largest <= bytes) count = i + 1 - first;
    }
    if (count < kRunFiles) continue;
    std::vector<std::string> run;
    for (size_t i = first; i < first + count; i++) run.push_back(files[i].relative_filename);
    return run;
  }
  return {};
}

rocksdb::Status MergeSmallFiles(ks_store* s, const Family& f) {
  for (bool merged = true; merged && !s->interrupted.load();) {
    merged = false;
    rocksdb::ColumnFamilyMetaData meta;
    f.db->GetColumnFamilyMetaData(f.handle, &meta);
    if (meta.file_count < kRunFiles) break;
    rocksdb::CompactionOptions o;
    o.compression = rocksdb::kDisableCompressionOption;  // as the family's options say
    const uint64_t fileBytes = f.db->GetOptions(f.handle).target_file_size_base;
    for (auto& level : meta.levels) {
      if (level.level == 0) continue;
      const std::vector<std::string> run = SmallRun(level.files, fileBytes);
      if (run.empty()) continue;
      const rocksdb::Status st = f.db->CompactFiles(o, f.handle, run, level.level);
      if (!st.ok()) return st;
      merged = true;
    }
  }
  return rocksdb::Status::OK();
}

// Backlog returns the files on level 0, or more if the levels below it are behind.
//
// RocksDB gives level 0 the first turn, and tolerates 64 GiB of work on the others. So under
// steady overload, deletions would not reach the last level, and old rows would fill the disk.
// Those levels should hold a quarter of the last one. An excess of kToleratedMiB counts as
// many files, and each further step as one more.
uint64_t Backlog(const Family& f, uint64_t many) {
  constexpr uint64_t kToleratedMiB = 64, kStepMiB = 4;
  std::string text;
  if (!f.db->GetProperty(f.handle, "rocksdb.levelstats", &text)) return 0;
  std::istringstream rows(text.substr(text.rfind('-') + 1));  // below the heading
  uint64_t level, files, mib, level0 = 0, between = 0, last = 0;
  while (rows >> level >> files >> mib) {
    if (level == 0) {
      level0 = files;
    } else if (files > 0) {
      between += last;
      last = mib;
    }
  }
  // What RocksDB does not mean to compact would hold the writes back for ever.
  const uint64_t pending = Number(f, "rocksdb.estimate-pending-compaction-bytes");
  // A bulk family's level 0 brings a third of its size at once, up to 256 MiB.
  const uint64_t usual = last / 3 + (f.switches->bulk.load() ? std::min<uint64_t>(last, 512) : 0);
  const uint64_t excess = std::min(between - std::min(between, usual), pending >> 20);
  if (excess < kToleratedMiB) return level0;
  return std::max(level0, many + (excess - kToleratedMiB) / (kStepMiB + last / 100));
}

}  // namespace
}  // namespace keelstate

using namespace keelstate;

extern "C" {

ks_status ks_merge_small_files(ks_store* s, ks_family* f, int* again) {
  using Properties = rocksdb::DB::Properties;
  return Guarded([&] {
    const uint64_t version = Number(*f, Properties::kCurrentSuperVersionNumber);
    if (version == f->settled.load()) return OK();
    // In this order: a compaction that neither of the two shows has ended, and so changed the version.
    const bool busy = Number(*f, Properties::kCompactionPending) > 0 ||
                      Number(*f, Properties::kNumRunningCompactions) > 0;
    const rocksdb::Status st = MergeSmallFiles(s, *f);
    if (busy || version != Number(*f, Properties::kCurrentSuperVersionNumber)) {
      *again = 1;
    } else if (st.ok()) {
      f->settled.store(version);
    }
    return FromRocks(st);
  });
}

uint64_t ks_backlog(ks_store* s, uint64_t many) {
  std::lock_guard<std::mutex> lock(s->mu);
  uint64_t most = 0;
  for (auto& [id, f] : s->families) {
    if (!f->watched.load()) continue;
    const uint64_t files = Backlog(*f, many);
    f->watched.store(files >= many);
    most = std::max(most, files);
  }
  return most;
}

uint64_t ks_range_deletions(ks_store* s) { return s->watch->range_deletions.load(); }

}  // extern "C"
