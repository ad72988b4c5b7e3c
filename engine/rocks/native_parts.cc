// Prefix transform, filters and tables of a family.

#include "native_parts.h"

#include "rocksdb/cache.h"
#include "rocksdb/filter_policy.h"
#include "rocksdb/version.h"

namespace keelstate {

using rocksdb::Slice;

size_t PrefixLength(const char* key, size_t len, size_t group_width, bool* terminated) {
  for (size_t i = group_width; i + 1 < len; i++) {
    if (key[i] != '\0') continue;
    if (key[i + 1] == '\x01') {
      *terminated = true;
      return i + 2;
    }
    if (key[i + 1] == '\xff') i++;
  }
  *terminated = false;
  return len;
}

namespace {

class Prefix : public rocksdb::SliceTransform {
 public:
  explicit Prefix(size_t width) : width_(width), name_("keelstate.prefix.w" + std::to_string(width) + ".v1") {}
  const char* Name() const override { return name_.c_str(); }
  Slice Transform(const Slice& key) const override {
    bool terminated;
    return Slice(key.data(), PrefixLength(key.data(), key.size(), width_, &terminated));
  }
  // Total: every key has a prefix, if need be itself.
  bool InDomain(const Slice&) const override { return true; }

 private:
  const size_t width_;
  const std::string name_;
};

// Filters delegates to the built-in Bloom filter, whose files it can read
// whatever the switch says now.
class Filters : public rocksdb::FilterPolicy {
 public:
  explicit Filters(std::shared_ptr<Switches> switches)
      : switches_(std::move(switches)), bloom_(rocksdb::NewBloomFilterPolicy(10)) {}
  const char* Name() const override { return "keelstate.filters.v1"; }
  const char* CompatibilityName() const override { return bloom_->CompatibilityName(); }
  rocksdb::FilterBitsBuilder* GetBuilderWithContext(const rocksdb::FilterBuildingContext& context) const override {
    const uint8_t mode = switches_->filter.load(std::memory_order_relaxed);
    if (mode == kFilterNone || (mode == kFilterUpper && context.is_bottommost)) return nullptr;
    return bloom_->GetBuilderWithContext(context);
  }
  rocksdb::FilterBitsReader* GetFilterBitsReader(const Slice& contents) const override {
    return bloom_->GetFilterBitsReader(contents);
  }

 private:
  std::shared_ptr<Switches> switches_;
  std::unique_ptr<const rocksdb::FilterPolicy> bloom_;
};

// Sweeps and compactions pay for each block, and a bulk family has few other readers.
constexpr size_t kBulkBlockBytes = 32 << 10;

// Tables builds each SST either with whole keys (and prefixes) in its filter or
// with prefixes alone. An SST says itself what its filter has, so one reader
// serves both.
class Tables : public rocksdb::TableFactory {
 public:
  Tables(std::shared_ptr<Switches> switches, rocksdb::BlockBasedTableOptions o) : switches_(std::move(switches)) {
    o.whole_key_filtering = true;
    whole_.reset(rocksdb::NewBlockBasedTableFactory(o));
    rocksdb::BlockBasedTableOptions large = o;
    large.block_size = kBulkBlockBytes;
    bulk_.reset(rocksdb::NewBlockBasedTableFactory(large));
    o.whole_key_filtering = false;
    prefix_.reset(rocksdb::NewBlockBasedTableFactory(o));
  }
  const char* Name() const override { return "keelstate.tables.v1"; }
  const rocksdb::Customizable* Inner() const override { return whole_.get(); }
  rocksdb::Status PrepareOptions(const rocksdb::ConfigOptions& o) override {
    rocksdb::Status s = whole_->PrepareOptions(o);
    if (s.ok()) s = bulk_->PrepareOptions(o);
    return s.ok() ? prefix_->PrepareOptions(o) : s;
  }
  rocksdb::Status ValidateOptions(const rocksdb::DBOptions& db, const rocksdb::ColumnFamilyOptions& cf) const override {
    rocksdb::Status s = whole_->ValidateOptions(db, cf);
    return s.ok() ? prefix_->ValidateOptions(db, cf) : s;
  }
  using TableFactory::NewTableReader;
  rocksdb::Status NewTableReader(const rocksdb::ReadOptions& ro, const rocksdb::TableReaderOptions& o,
                                 std::unique_ptr<rocksdb::RandomAccessFileReader>&& file, uint64_t size,
                                 std::unique_ptr<rocksdb::TableReader>* reader, bool prefetch) const override {
    return whole_->NewTableReader(ro, o, std::move(file), size, reader, prefetch);
  }
  rocksdb::TableBuilder* NewTableBuilder(const rocksdb::TableBuilderOptions& o,
                                         rocksdb::WritableFileWriter* file) const override {
    bool prefix = switches_->filter.load(std::memory_order_relaxed) == kFilterPrefix;
    bool bulk = switches_->bulk.load(std::memory_order_relaxed);
    return (bulk ? bulk_ : prefix ? prefix_ : whole_)->NewTableBuilder(o, file);
  }
  bool IsDeleteRangeSupported() const override { return true; }
#if ROCKSDB_MAJOR >= 9
  std::unique_ptr<rocksdb::TableFactory> Clone() const override {
    return std::make_unique<Tables>(switches_, *whole_->GetOptions<rocksdb::BlockBasedTableOptions>());
  }
#endif

 private:
  std::shared_ptr<Switches> switches_;
  std::unique_ptr<rocksdb::TableFactory> whole_, prefix_, bulk_;
};

}  // namespace

std::shared_ptr<const rocksdb::SliceTransform> NewPrefix(size_t group_width) {
  return std::make_shared<Prefix>(group_width);
}

std::shared_ptr<rocksdb::TableFactory> NewTables(std::shared_ptr<Switches> switches,
                                                 std::shared_ptr<rocksdb::Cache> cache,
                                                 rocksdb::BlockBasedTableOptions o) {
  o.block_cache = std::move(cache);
  o.filter_policy = std::make_shared<Filters>(switches);
  return std::make_shared<Tables>(std::move(switches), std::move(o));
}

}  // namespace keelstate
