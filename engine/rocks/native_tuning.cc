// What the tuning of a family observes: its reads, its memtable and its files.

#include "native_internal.h"
#include "rocksdb/table_properties.h"

using namespace keelstate;

extern "C" {

ks_usage ks_family_take_usage(ks_family* f) {
  return ks_usage{f->gets.exchange(0), f->prefix_scans.exchange(0), f->absent.exchange(0), f->ordered_scans.exchange(0)};
}

int ks_family_is_hashed(ks_family* f) {
  const uint8_t newest = f->switches->newest.load();
  return (newest == kUndecided ? f->switches->use.load() : newest) == kPoint;
}

ks_status ks_family_tables(ks_family* f, char** text) {
  return Guarded([&] {
    rocksdb::TablePropertiesCollection tables;
    rocksdb::Status st = f->db->GetPropertiesOfAllTables(f->handle, &tables);
    if (!st.ok()) return FromRocks(st);
    rocksdb::ColumnFamilyMetaData meta;
    f->db->GetColumnFamilyMetaData(f->handle, &meta);
    std::string lines;
    for (auto& level : meta.levels) {
      for (auto& file : level.files) {
        auto found = tables.find(file.db_path + file.name);
        if (found == tables.end()) continue;  // written between the two calls
        const rocksdb::TableProperties& p = *found->second;
        for (uint64_t n : {uint64_t(level.level), p.raw_key_size + p.raw_value_size, p.data_size, p.filter_size}) {
          lines += std::to_string(n) + " ";
        }
        lines += p.compression_name + "\n";
      }
    }
    *text = strdup(lines.c_str());
    if (*text == nullptr) throw std::bad_alloc();
    return OK();
  });
}

}  // extern "C"
