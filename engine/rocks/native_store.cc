// What a store needs beyond the C API: the listener, C++ option values, packed
// batches, atomic flush and verification.

#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>

#include "native_internal.h"
#include "rocksdb/convenience.h"
#include "rocksdb/file_checksum.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/utilities/table_properties_collectors.h"
#include "rocksdb/write_batch.h"
#if ROCKSDB_MAJOR >= 9
#include "rocksdb/advanced_cache.h"
#endif

namespace keelstate {

using rocksdb::Slice;
using rocksdb::Status;

std::atomic<int64_t> live_objects{0};

ks_status MakeStatus(int code, const std::string& message) {
  return ks_status{code, strdup(message.c_str())};
}

ks_status FromRocks(const Status& s) { return s.ok() ? OK() : MakeStatus(KS_ROCKSDB, s.ToString()); }

static int64_t NowMicros() {
  using namespace std::chrono;
  return duration_cast<microseconds>(steady_clock::now().time_since_epoch()).count();
}

void Watch::OnFlushBegin(rocksdb::DB*, const rocksdb::FlushJobInfo&) {
  begun_.store(NowMicros());
  range_deletions.store(0);
}

void Watch::OnFlushCompleted(rocksdb::DB*, const rocksdb::FlushJobInfo&) {
  last_flush_micros.store(static_cast<uint64_t>(std::max<int64_t>(NowMicros() - begun_.load(), 1)));
}

void Watch::OnBackgroundError(rocksdb::BackgroundErrorReason reason, Status* s) {
  if (reason == rocksdb::BackgroundErrorReason::kCompaction && s->IsNoSpace() && !WritesStopped()) {
    // It removes what it has written and is tried again by RocksDB; as an error it
    // would stop flushes, and one that has just written its files for good. Where
    // writes wait for it, though, flushes wait for the writes, for as long as the
    // disk is full: there it stands (RO9).
    *s = Status::OK();
    return;
  }
  if (!s->ok()) Latch(s->ToString());
}

bool Watch::WritesStopped() {
  rocksdb::DB* d = db.load();
  uint64_t stopped = 0;
  return d != nullptr && d->GetIntProperty(rocksdb::DB::Properties::kIsWriteStopped, &stopped) && stopped != 0;
}

void Watch::Latch(const std::string& text) {
  std::lock_guard<std::mutex> lock(mu_);
  if (failed_.load()) return;
  error_ = text;
  failed_.store(true);
}

// How much nicer than the process the threads of compactions are. A flush at a
// barrier of a checkpoint starts compactions on every replica at once; with equal
// shares of the processors writes took ten times as long meanwhile. Compactions
// that get too little of them slow the writes down by RocksDB's own rules.
static const int kCompactionNiceness = 10;

void Watch::OnCompactionBegin(rocksdb::DB*, const rocksdb::CompactionJobInfo& info) {
  // One that was asked for runs on the caller's thread, which is not ours.
  if (info.compaction_reason == rocksdb::CompactionReason::kManualCompaction) return;
  WaitWhilePaused(info.output_level);
  // The pool's threads run nothing else, and start others at the opening only: none
  // inherits this.
  static thread_local bool lowered = false;
  if (lowered) return;
  lowered = true;
  errno = 0;
  const int nice = getpriority(PRIO_PROCESS, static_cast<id_t>(getpid()));
  if (nice == -1 && errno != 0) return;
  setpriority(PRIO_PROCESS, static_cast<id_t>(syscall(SYS_gettid)), std::min(nice + kCompactionNiceness, 19));
}

void Watch::OnCompactionCompleted(rocksdb::DB*, const rocksdb::CompactionJobInfo&) {
  std::lock_guard<std::mutex> lock(mu_);
  compactions_++;
  compacted_.notify_all();
}

void Watch::AwaitCompaction(std::chrono::milliseconds atMost) {
  std::unique_lock<std::mutex> lock(mu_);
  const uint64_t before = compactions_;
  waits++;
  compacted_.wait_for(lock, atMost, [&] { return compactions_ != before; });
}

void Watch::Pause(uint32_t levels) {
  std::lock_guard<std::mutex> lock(mu_);
  paused_levels_ = levels;
  compacted_.notify_all();
}

void Watch::WaitWhilePaused(int level) {
  std::unique_lock<std::mutex> lock(mu_);
  paused++;
  compacted_.wait(lock, [&] { return (paused_levels_ >> level & 1) == 0; });
  paused--;
}

ks_status Watch::Error() {
  if (!failed_.load(std::memory_order_relaxed)) return OK();
  std::lock_guard<std::mutex> lock(mu_);
  return MakeStatus(KS_ROCKSDB, error_);
}

// A file is compacted if so many of so many entries in a row are deletions.
static const size_t kDeletionsInWindow = 2048, kDeletionWindow = 4096;

static ks_status BadBatch(const char* what) { return MakeStatus(KS_INVALID, std::string("packed batch: ") + what); }

// Reads the packed batch of engine/batch.go.
class BatchReader {
 public:
  BatchReader(const char* p, size_t n) : p_(p), end_(p + n) {}
  bool AtEnd() const { return p_ == end_; }
  bool Next(uint8_t* kind, uint32_t* family, Slice* key, Slice* value) {
    if (static_cast<size_t>(end_ - p_) < 13) return false;
    uint32_t kl, vl;
    *kind = static_cast<uint8_t>(p_[0]);
    std::memcpy(family, p_ + 1, 4);
    std::memcpy(&kl, p_ + 5, 4);
    std::memcpy(&vl, p_ + 9, 4);
    p_ += 13;
    if (static_cast<uint64_t>(end_ - p_) < uint64_t{kl} + vl) return false;
    *key = Slice(p_, kl);
    *value = Slice(p_ + kl, vl);
    p_ += uint64_t{kl} + vl;
    return true;
  }

 private:
  const char* p_;
  const char* const end_;
};

static ks_status AddMerge(rocksdb::WriteBatch* batch, const Family& f, const Slice& key, const Slice& operand) {
  if (f.options.merge == kMergeNone) {
    return MakeStatus(KS_INVALID, "merge in family " + std::to_string(f.options.id) + ", which has no merge kind");
  }
  // A bad operand would stop every later flush of the family: refuse it here.
  switch (CheckOperand(f.options.merge, operand)) {
    case Operand::kBad:
      return MakeStatus(KS_BAD_OPERAND, "merge operand in family " + std::to_string(f.options.id));
    case Operand::kUnknownVersion:
      return MakeStatus(KS_OPERAND_VERSION, "merge operand in family " + std::to_string(f.options.id));
    case Operand::kGood:
      break;
  }
  return FromRocks(batch->Merge(f.handle, key, operand));
}

static ks_status AddOperation(rocksdb::WriteBatch* batch, const Family& f, uint8_t kind, const Slice& key,
                              const Slice& value) {
  switch (kind) {
    case 1:
      return FromRocks(batch->Put(f.handle, key, value));
    case 2:
      return FromRocks(batch->Delete(f.handle, key));
    case 3:  // an empty range must not reach RocksDB
      return key.compare(value) < 0 ? FromRocks(batch->DeleteRange(f.handle, key, value)) : OK();
    case 4:
      return AddMerge(batch, f, key, value);
    default:
      return BadBatch("unknown kind of operation");
  }
}

static ks_status Build(ks_store* s, const char* p, size_t n, rocksdb::WriteBatch* batch) {
  std::lock_guard<std::mutex> lock(s->mu);
  BatchReader reader(p, n);
  uint32_t last = 0;
  const Family* f = nullptr;
  while (!reader.AtEnd()) {
    uint8_t kind;
    uint32_t id;
    Slice key, value;
    if (!reader.Next(&kind, &id, &key, &value)) return BadBatch("cut short");
    if (f == nullptr || id != last) {
      auto it = s->families.find(id);
      if (it == s->families.end()) return MakeStatus(KS_NO_FAMILY, "family " + std::to_string(id));
      f = it->second;
      f->watched.store(true, std::memory_order_relaxed);
      last = id;
    }
    if (kind == 3) s->watch->range_deletions++;
    ks_status st = AddOperation(batch, *f, kind, key, value);
    if (st.code != KS_OK) return st;
  }
  return OK();
}

}  // namespace keelstate

using namespace keelstate;

extern "C" {

int64_t ks_live_objects(void) { return live_objects.load(); }

int ks_supports_compression(int type) {
  static const auto all = rocksdb::GetSupportedCompressions();
  return std::find(all.begin(), all.end(), type) != all.end();
}

ks_driver* ks_driver_new(size_t cache_bytes, size_t write_buffer_bytes, int shard_bits) {
  auto d = std::make_unique<ks_driver>();
  rocksdb::LRUCacheOptions c;
  c.capacity = cache_bytes;
  c.num_shard_bits = shard_bits;
  c.high_pri_pool_ratio = 0.3;
  d->cache = rocksdb::NewLRUCache(c);
  // Memtables are charged to the cache, so that both share one budget.
  d->buffers = std::make_shared<rocksdb::WriteBufferManager>(write_buffer_bytes, d->cache);
  return d.release();
}

void ks_driver_free(ks_driver* d) { delete d; }
uint64_t ks_driver_cache_usage(ks_driver* d) { return d->cache->GetUsage(); }
uint64_t ks_driver_memtable_usage(ks_driver* d) { return d->buffers->memory_usage(); }

// Join gives out names, each ended by a zero byte.
static void Join(const std::vector<std::string>& v, char** names, size_t* len) {
  std::string all;
  for (auto& n : v) all.append(n.c_str(), n.size() + 1);
  *len = all.size();
  *names = static_cast<char*>(malloc(all.size() + 1));
  if (*names == nullptr) throw std::bad_alloc();
  std::memcpy(*names, all.data(), all.size());
}

ks_store* ks_store_new(ks_driver* d, const char* dir, void* options) {
  auto s = new ks_store();
  rocksdb::Options& o = OptionsOf(options);
  o.write_buffer_manager = d->buffers;
  o.file_checksum_gen_factory = NewFileChecksums();
  o.info_log = NewLog(dir);
  o.env = StoreEnv();
  o.fail_if_options_file_error = false;
  o.listeners.push_back(s->watch);
  return s;
}

void ks_store_attach(ks_store* s, void* db) {
  s->db = DatabaseOf(db);
  s->watch->db.store(s->db);
}

void ks_interrupt(ks_store* s) { s->interrupted.store(true); }

ks_status ks_shutdown(ks_store* s) {
  return Guarded([&] { return FromRocks(s->db->Close()); });
}

void ks_store_free(ks_store* s) { delete s; }

ks_family* ks_family_new(ks_driver* d, ks_family_options fo, void* options) {
  auto f = new ks_family();
  f->options = fo;
  f->switches->use.store(fo.use);
  f->switches->filter.store(fo.filter);
  rocksdb::Options& o = OptionsOf(options);
  if (fo.group_width != 0) o.prefix_extractor = NewPrefix(fo.group_width);
  o.merge_operator = NewMerge(fo.merge);
  if (fo.id != 0) o.compaction_filter_factory = NewExpiryFilters(f->switches);
  // RocksDB compacts by size alone, and tombstones are small.
  if (fo.id != 0 && fo.compact_deletions) {
    o.table_properties_collector_factories.push_back(
        rocksdb::NewCompactOnDeletionCollectorFactory(kDeletionWindow, kDeletionsInWindow));
  }
  o.sst_partitioner_factory = NewCuts(f->switches);
  o.memtable_factory = NewMemtables(f->switches, o.write_buffer_size, fo.group_width);
  o.table_factory = NewTables(f->switches, d->cache, *o.table_factory->GetOptions<rocksdb::BlockBasedTableOptions>());
  return f;
}

void ks_family_attach(ks_store* s, ks_family* f, void* handle) {
  f->db = s->db;
  f->handle = FamilyOf(handle);
  std::lock_guard<std::mutex> lock(s->mu);
  s->families[f->options.id] = f;
}

void ks_family_detach(ks_store* s, ks_family* f) {
  std::lock_guard<std::mutex> lock(s->mu);
  s->families.erase(f->options.id);
}

void ks_family_free(ks_family* f) { delete f; }
void ks_family_set_use(ks_family* f, uint8_t use) { f->switches->use.store(use); }
void ks_family_set_horizon(ks_family* f, uint64_t horizon) { f->switches->horizon.store(horizon); }
void ks_family_set_filter(ks_family* f, uint8_t mode) { f->switches->filter.store(mode); }

void ks_family_set_bulk(ks_family* f) { f->switches->bulk.store(true); }

ks_status ks_unpack_batch(ks_store* s, const char* packed, size_t len, rocksdb_writebatch_t* batch) {
  return Guarded([&] {
    ks_status failed = s->watch->Error();
    if (failed.code != KS_OK) return failed;
    BatchOf(batch).Clear();
    return Build(s, packed, len, &BatchOf(batch));
  });
}

ks_status ks_flush(ks_store* s, ks_family** families, size_t n) {
  return Guarded([&] {
    ks_status failed = s->watch->Error();
    if (failed.code != KS_OK) return failed;
    std::vector<rocksdb::ColumnFamilyHandle*> handles;
    for (size_t i = 0; i < n; i++) handles.push_back(families[i]->handle);
    rocksdb::FlushOptions fo;
    fo.wait = true;
    fo.allow_write_stall = true;
    Status st = s->db->Flush(fo, handles);
    // After a background error RocksDB may report success without having waited.
    return st.ok() ? s->watch->Error() : FromRocks(st);
  });
}

ks_status ks_verify(ks_store* s) {
  return Guarded([&] {
    rocksdb::ReadOptions ro;
    ro.fill_cache = false;
    Status st = s->db->VerifyFileChecksums(ro);
    return FromRocks(st.ok() ? s->db->VerifyChecksum(ro) : st);
  });
}

ks_status ks_open_table(const char* path) {
  return Guarded([&] { return FromRocks(rocksdb::SstFileReader(rocksdb::Options()).Open(path)); });
}

ks_status ks_live_files(ks_store* s, char** names, size_t* len, uint64_t* manifest_size) {
  return Guarded([&] {
    std::vector<std::string> v;
    Status st = s->db->GetLiveFiles(v, manifest_size, false);
    if (!st.ok()) return FromRocks(st);
    Join(v, names, len);
    return OK();
  });
}

ks_status ks_verify_file(ks_store* s, const char* path) {
  return Guarded([&] {
    rocksdb::Options o(s->db->GetDBOptions(), rocksdb::ColumnFamilyOptions());
    rocksdb::ReadOptions ro;
    ro.fill_cache = false;
    ro.verify_checksums = true;
    return FromRocks(rocksdb::VerifySstFileChecksum(o, rocksdb::EnvOptions(), ro, path));
  });
}

void ks_latch_error(ks_store* s, const char* text) { s->watch->Latch(text); }
ks_status ks_background_error(ks_store* s) { return s->watch->Error(); }
uint64_t ks_last_flush_micros(ks_store* s) { return s->watch->last_flush_micros.load(); }

char* ks_describe_for_test(void* options, void* db, void* family, void* snapshot, void* batch) {
  const std::string text = std::to_string(OptionsOf(options).write_buffer_size) + " " + DatabaseOf(db)->GetName() +
                           " " + FamilyOf(family)->GetName() + " " +
                           std::to_string(SnapshotOf(snapshot)->GetSequenceNumber()) + " " +
                           std::to_string(BatchOf(batch).Count());
  return strdup(text.c_str());
}

}  // extern "C"
