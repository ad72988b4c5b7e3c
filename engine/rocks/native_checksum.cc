// RocksDB's CRC-32C file checksum, computed by the processor. A portable build of RocksDB
// uses tables, which took a sixth of the time of flushes and compactions.

#include "native_internal.h"
#include "rocksdb/file_checksum.h"

namespace keelstate {

#if defined(__x86_64__)
namespace {

class Crc32c : public rocksdb::FileChecksumGenerator {
 public:
  __attribute__((target("sse4.2"))) void Update(const char* data, size_t n) override {
    uint64_t crc = crc_;
    for (uint64_t word; n >= 8; data += 8, n -= 8) {
      std::memcpy(&word, data, 8);
      crc = __builtin_ia32_crc32di(crc, word);
    }
    crc_ = static_cast<uint32_t>(crc);
    for (; n > 0; n--) crc_ = __builtin_ia32_crc32qi(crc_, static_cast<uint8_t>(*data++));
  }
  void Finalize() override {}
  std::string GetChecksum() const override {
    const uint32_t bigEndian = __builtin_bswap32(~crc_);
    return std::string(reinterpret_cast<const char*>(&bigEndian), 4);
  }
  const char* Name() const override { return "FileChecksumCrc32c"; }

 private:
  uint32_t crc_ = ~uint32_t{0};
};

class Checksums : public rocksdb::FileChecksumGenFactory {
 public:
  std::unique_ptr<rocksdb::FileChecksumGenerator> CreateFileChecksumGenerator(
      const rocksdb::FileChecksumGenContext& context) override {
    auto own = std::make_unique<Crc32c>();
    const std::string& wanted = context.requested_checksum_func_name;
    if (!wanted.empty() && wanted != own->Name()) return nullptr;
    return own;
  }
  const char* Name() const override { return "keelstate.checksums"; }
};

}  // namespace
#endif

std::shared_ptr<rocksdb::FileChecksumGenFactory> NewFileChecksums() {
#if defined(__x86_64__)
  if (__builtin_cpu_supports("sse4.2")) return std::make_shared<Checksums>();
#endif
  return rocksdb::GetFileChecksumGenCrc32cFactory();
}

}  // namespace keelstate

extern "C" int ks_checksums_agree_for_test(const char* data, size_t len, size_t cut) {
  std::string sums[2];
  int i = 0;
  for (auto& factory : {keelstate::NewFileChecksums(), rocksdb::GetFileChecksumGenCrc32cFactory()}) {
    auto generator = factory->CreateFileChecksumGenerator({});
    generator->Update(data, cut);
    generator->Update(data + cut, len - cut);
    generator->Finalize();
    sums[i++] = generator->Name() + generator->GetChecksum();
  }
  return sums[0] == sums[1];
}
