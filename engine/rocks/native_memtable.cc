// The memtables of a family.

#include <algorithm>
#include <cstdint>
#include <memory>

#include "native_parts.h"

namespace keelstate {
namespace {

using rocksdb::MemTableRep;
using rocksdb::Slice;

// GroupHints remembers where a skip list last got a row of each key group's empty key. Changes,
// timers and owners are stored under that key, mostly next to the previous row, so most inserts
// need no search.
class GroupHints {
 public:
  explicit GroupHints(size_t group_width) : width_(group_width) {}

  // Of returns the hint for a key, or nullptr if it has none.
  void** Of(const Slice& key) {
    if (key.size() < width_ + 2 || key[width_] != 0 || key[width_ + 1] != 1) return nullptr;
    if (!slots_) slots_ = std::make_unique<Slot[]>(kSlots);
    const uint8_t high = key[0], low = key[width_ - 1];
    Slot& slot = slots_[low];
    if (slot.hint == nullptr) slot.high = high;
    return slot.high == high ? &slot.hint : nullptr;
  }

 private:
  // A hint takes about 230 bytes of the arena, so key groups with the same low byte compete for one.
  static constexpr size_t kSlots = 256;
  struct Slot {
    void* hint = nullptr;
    uint8_t high = 0;
  };

  const size_t width_;
  std::unique_ptr<Slot[]> slots_;
};

// Undecided is a skip list until its first write, and only then becomes a hash table if the
// switches ask for one. So an empty memtable has no buckets, and follows a switch at once.
class Undecided : public MemTableRep {
 public:
  using Maker = std::function<MemTableRep*()>;

  // hashTable returns nullptr if the skip list is to stay.
  Undecided(rocksdb::Allocator* allocator, MemTableRep* skipList, size_t group_width, Maker hashTable)
      : MemTableRep(allocator), skip_(skipList), make_(std::move(hashTable)), active_(skipList), hints_(group_width) {}

  // Only the one writer calls this.
  rocksdb::KeyHandle Allocate(const size_t len, char** buf) override {
    if (make_) {
      hash_.reset(make_());
      make_ = nullptr;
      if (hash_) active_.store(hash_.get(), std::memory_order_release);
    }
    return Active()->Allocate(len, buf);
  }

  void Insert(rocksdb::KeyHandle handle) override { Active()->Insert(handle); }
  bool InsertKey(rocksdb::KeyHandle handle) override {
    // A skip list's handle is its entry.
    void** hint = hash_ ? nullptr : hints_.Of(UserKey(static_cast<const char*>(handle)));
    return hint ? skip_->InsertKeyWithHint(handle, hint) : Active()->InsertKey(handle);
  }
  bool Contains(const char* key) const override { return Active()->Contains(key); }
  void Get(const rocksdb::LookupKey& key, void* arg, bool (*callback)(void*, const char*)) override {
    Active()->Get(key, arg, callback);
  }
  uint64_t ApproximateNumEntries(const Slice& from, const Slice& to) override {
    return Active()->ApproximateNumEntries(from, to);
  }
  size_t ApproximateMemoryUsage() override { return 0; }  // both kinds keep everything in the arena
  Iterator* GetIterator(rocksdb::Arena* arena) override { return Active()->GetIterator(arena); }
  Iterator* GetDynamicPrefixIterator(rocksdb::Arena* arena) override {
    return Active()->GetDynamicPrefixIterator(arena);
  }

 private:
  MemTableRep* Active() const { return active_.load(std::memory_order_acquire); }

  std::unique_ptr<MemTableRep> skip_, hash_;
  Maker make_;
  std::atomic<MemTableRep*> active_;
  GroupHints hints_;
};

class Memtables : public rocksdb::MemTableRepFactory {
 public:
  Memtables(std::shared_ptr<Switches> switches, size_t buckets, size_t group_width)
      : switches_(std::move(switches)), group_width_(group_width), hash_(rocksdb::NewHashLinkListRepFactory(buckets, 0, 0, false)) {}

  using MemTableRepFactory::CreateMemTableRep;
  MemTableRep* CreateMemTableRep(const MemTableRep::KeyComparator& cmp, rocksdb::Allocator* allocator,
                                 const rocksdb::SliceTransform* prefix, rocksdb::Logger* logger) override {
    MemTableRep* skipList = skip_.CreateMemTableRep(cmp, allocator, prefix, logger);
    if (prefix == nullptr) return skipList;
    switches_->newest.store(kUndecided);
    auto hashTable = [switches = switches_, hash = hash_, &cmp, allocator, prefix, logger] {
      const uint8_t use = switches->use.load(std::memory_order_relaxed);
      switches->newest.store(use);
      return use == kPoint ? hash->CreateMemTableRep(cmp, allocator, prefix, logger) : nullptr;
    };
    return new Undecided(allocator, skipList, group_width_, hashTable);
  }
  const char* Name() const override { return "keelstate.memtables.v1"; }
  // What both kinds can do: one writer, no check for duplicates.
  bool IsInsertConcurrentlySupported() const override { return false; }
  bool CanHandleDuplicatedKey() const override { return false; }

 private:
  std::shared_ptr<Switches> switches_;
  const size_t group_width_;
  rocksdb::SkipListFactory skip_;
  std::shared_ptr<rocksdb::MemTableRepFactory> hash_;
};

}  // namespace

std::shared_ptr<rocksdb::MemTableRepFactory> NewMemtables(std::shared_ptr<Switches> switches, size_t buffer_bytes,
                                                          size_t group_width) {
  // The bucket array takes 1/64 of the buffer.
  size_t buckets = std::min<size_t>(std::max<size_t>(buffer_bytes / 512, 512), 1 << 16);
  return std::make_shared<Memtables>(std::move(switches), buckets, group_width);
}

}  // namespace keelstate
