// The compaction filter that removes expired values. It decides as engine.Expired does.

#include <utility>

#include "native_parts.h"
#include "rocksdb/compaction_filter.h"

namespace keelstate {
namespace {

class ExpiryFilter : public rocksdb::CompactionFilter {
 public:
  explicit ExpiryFilter(uint64_t horizon) : horizon_(horizon) {}
  const char* Name() const override { return "keelstate.ExpiryFilter"; }

  // Merge operands are kept: a state with a TTL writes none.
  bool Filter(int, const rocksdb::Slice&, const rocksdb::Slice& value, std::string*, bool*) const override {
    const uint64_t timestamp = TimestampOf(value);
    return timestamp != 0 && timestamp <= horizon_;
  }

 private:
  const uint64_t horizon_;
};

class ExpiryFilters : public rocksdb::CompactionFilterFactory {
 public:
  explicit ExpiryFilters(std::shared_ptr<Switches> switches) : switches_(std::move(switches)) {}
  const char* Name() const override { return "keelstate.ExpiryFilters"; }

  std::unique_ptr<rocksdb::CompactionFilter> CreateCompactionFilter(const rocksdb::CompactionFilter::Context&) override {
    const uint64_t horizon = switches_->horizon.load();
    if (horizon == 0) return nullptr;
    return std::make_unique<ExpiryFilter>(horizon);
  }

 private:
  const std::shared_ptr<Switches> switches_;
};

}  // namespace

std::shared_ptr<rocksdb::CompactionFilterFactory> NewExpiryFilters(std::shared_ptr<Switches> switches) {
  return std::make_shared<ExpiryFilters>(std::move(switches));
}

}  // namespace keelstate
