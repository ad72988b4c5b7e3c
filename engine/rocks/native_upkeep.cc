// The merging of small files, and the counts that upkeep.go and throttle.go act on.
//
// RocksDB moves a file that overlaps no other down without rewriting it. Keys that only
// ascend, as those of a list do, would leave one file for every flush.

#include <algorithm>

#include "native_internal.h"

namespace keelstate {
namespace {

constexpr size_t kRunFiles = 8;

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

}  // namespace
}  // namespace keelstate

using namespace keelstate;

extern "C" {

ks_status ks_merge_small_files(ks_store* s, ks_family* f) {
  return Guarded([&] {
    if (!f->written.exchange(false)) return OK();
    const rocksdb::Status st = MergeSmallFiles(s, *f);
    if (!st.ok()) f->written.store(true);
    return FromRocks(st);
  });
}

uint64_t ks_level0_files(ks_store* s, uint64_t many) {
  std::lock_guard<std::mutex> lock(s->mu);
  uint64_t most = 0;
  std::string text;
  for (auto& [id, f] : s->families) {
    if (!f->watched.load() || !s->db->GetProperty(f->handle, "rocksdb.num-files-at-level0", &text)) continue;
    const uint64_t files = strtoull(text.c_str(), nullptr, 10);
    f->watched.store(files >= many);
    most = std::max(most, files);
  }
  return most;
}

uint64_t ks_range_deletions(ks_store* s) { return s->watch->range_deletions.load(); }

}  // extern "C"
