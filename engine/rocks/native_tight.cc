// Compaction on a nearly full disk.
//
// A compaction keeps its inputs until all its outputs are written, and one that fills the disk
// holds up the Raft log. A small file of deletions can overlap a whole level, so it is first
// cut where the files of the last level begin, and the pieces go down one by one.

#include <algorithm>

#include "native_internal.h"
#include "rocksdb/db.h"

namespace keelstate {
namespace {

using rocksdb::Slice;
using rocksdb::SstFileMetaData;
using rocksdb::Status;
using Keys = std::vector<std::string>;

class Cuts : public rocksdb::SstPartitioner {
 public:
  explicit Cuts(std::shared_ptr<const Keys> keys) : keys_(std::move(keys)), next_(keys_->begin()) {}
  const char* Name() const override { return "keelstate.Cuts"; }
  bool CanDoTrivialMove(const Slice&, const Slice&) override { return true; }

  rocksdb::PartitionerResult ShouldPartition(const rocksdb::PartitionerRequest& r) override {
    while (next_ != keys_->end() && r.prev_user_key->compare(*next_) >= 0) ++next_;
    const bool passes = next_ != keys_->end() && r.current_user_key->compare(*next_) >= 0;
    return passes ? rocksdb::kRequired : rocksdb::kNotRequired;
  }

 private:
  const std::shared_ptr<const Keys> keys_;
  Keys::const_iterator next_;
};

class CutsFactory : public rocksdb::SstPartitionerFactory {
 public:
  explicit CutsFactory(std::shared_ptr<Switches> switches) : switches_(std::move(switches)) {}
  const char* Name() const override { return "keelstate.Cuts"; }

  std::unique_ptr<rocksdb::SstPartitioner> CreatePartitioner(const rocksdb::SstPartitioner::Context& c) const override {
    auto keys = switches_->cuts.load();
    return keys && c.is_manual_compaction ? std::make_unique<Cuts>(std::move(keys)) : nullptr;
  }

 private:
  const std::shared_ptr<Switches> switches_;
};

uint64_t FreeBytes(const Family& f) {
  uint64_t free = 0;
  return f.db->GetEnv()->GetFreeSpace(f.db->GetName(), &free).ok() ? free : UINT64_MAX;
}

// Whether any key in a file's range can still be read.
bool HasLiveKeys(const Family& f, const SstFileMetaData& file) {
  const std::string end = file.largestkey + '\0';
  const Slice bound(end);
  rocksdb::ReadOptions o;
  o.total_order_seek = true;
  o.fill_cache = false;
  o.iterate_upper_bound = &bound;
  const std::unique_ptr<rocksdb::Iterator> it(f.db->NewIterator(o, f.handle));
  it->Seek(file.smallestkey);
  return it->Valid() || !it->status().ok();
}

// Estimates from above what a compaction of some files writes.
uint64_t OutputBytes(const Family& f, const Keys& names, int from, int to) {
  rocksdb::ColumnFamilyMetaData meta;
  f.db->GetColumnFamilyMetaData(f.handle, &meta);
  std::vector<const SstFileMetaData*> inputs;
  std::string lo, hi;
  uint64_t newest = 0;
  for (auto& file : meta.levels[from].files) {
    if (std::find(names.begin(), names.end(), file.relative_filename) == names.end()) continue;
    lo = inputs.empty() ? file.smallestkey : std::min(lo, file.smallestkey);
    hi = std::max(hi, file.largestkey);
    newest = std::max(newest, file.largest_seqno);
    inputs.push_back(&file);
  }
  for (auto& file : meta.levels[to].files) {
    if (to != from && file.smallestkey <= hi && lo <= file.largestkey) inputs.push_back(&file);
  }
  // What a view still reads is written again. The levels above are empty, so they have deleted nothing.
  uint64_t oldestView = 0;
  f.db->GetIntProperty(f.handle, "rocksdb.oldest-snapshot-sequence", &oldestView);
  const bool viewed = oldestView != 0 && oldestView < newest;
  uint64_t bytes = 0;
  for (auto* file : inputs) {
    if (viewed || to == from || HasLiveKeys(f, *file)) bytes += file->size;
  }
  return bytes;
}

Status CompactInSmallSteps(ks_store* s, const Family& f) {
  const uint64_t spared = FreeBytes(f) / 4;
  return CompactLevels(f, [&](int from, int to, const Wanted& wanted) {
    rocksdb::ColumnFamilyMetaData meta;
    f.db->GetColumnFamilyMetaData(f.handle, &meta);
    if (from == 0 && to > 1 && !meta.levels[to].files.empty()) to--;  // an empty level, where it is only cut
    return CompactLevel(s, f, from, to, true, wanted, [&](const Keys& files) {
      const uint64_t need = OutputBytes(f, files, from, to) + spared, free = FreeBytes(f);
      if (need <= free) return Status::OK();
      return Status::NoSpace(std::to_string(free) + " bytes are free, " + std::to_string(need) + " may be needed");
    });
  });
}

}  // namespace

std::shared_ptr<rocksdb::SstPartitionerFactory> NewCuts(std::shared_ptr<Switches> switches) {
  return std::make_shared<CutsFactory>(std::move(switches));
}

bool IsTight(const Family& f) {
  uint64_t bytes = 0;
  f.db->GetIntProperty(f.handle, "rocksdb.live-sst-files-size", &bytes);
  return FreeBytes(f) / 2 < bytes;
}

Status CompactTightly(ks_store* s, const Family& f) {
  rocksdb::ColumnFamilyMetaData meta;
  f.db->GetColumnFamilyMetaData(f.handle, &meta);
  auto cuts = std::make_shared<Keys>();
  for (auto& file : meta.levels.back().files) cuts->push_back(file.smallestkey);
  f.switches->cuts.store(cuts);
  const Status st = CompactInSmallSteps(s, f);
  f.switches->cuts.store(nullptr);
  return st;
}

}  // namespace keelstate
