// Taking over what other stores have of a family, by their files.
//
// RocksDB 7.8.3 builds a family of exported files (CreateColumnFamilyWithImport);
// each file says itself where it lies, so that those of several stores make one
// family. What it believes without looking, and what is therefore looked at here,
// is in DESIGN.md, Absorbing.

#include <algorithm>
#include <set>

#include "native_internal.h"
#include "rocksdb/comparator.h"
#include "rocksdb/convenience.h"
#include "rocksdb/db.h"
#include "rocksdb/env.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/table_properties.h"
#include "rocksdb/write_batch.h"

namespace keelstate {

using rocksdb::Slice;
using rocksdb::SstFileMetaData;
using rocksdb::Status;

// Clipping is the clip of one family to [lo, hi).
class Clipping {
 public:
  Clipping(ks_store* s, const Family& f, const ks_range& r)
      : store_(s), family_(f), lo_(r.lo_len == 0 ? Slice() : Slice(r.lo, r.lo_len)),
        end_(r.hi_len == 0 ? Slice() : Slice(r.hi, r.hi_len)), hi_(r.has_hi ? &end_ : nullptr) {}

  rocksdb::ColumnFamilyMetaData Meta() const {
    rocksdb::ColumnFamilyMetaData meta;
    family_.db->GetColumnFamilyMetaData(family_.handle, &meta);
    return meta;
  }

  bool Outside(const SstFileMetaData& f) const {
    return Slice(f.smallestkey).compare(lo_) < 0 || (hi_ != nullptr && Slice(f.largestkey).compare(*hi_) >= 0);
  }

  Status DropFiles() {
    std::vector<rocksdb::RangePtr> gone;
    gone.emplace_back(nullptr, &lo_);
    if (hi_ != nullptr) gone.emplace_back(hi_, nullptr);
    return rocksdb::DeleteFilesInRanges(family_.db, family_.handle, gone.data(), gone.size(), false);
  }

  // Deletes what files still have below lo, from hi on, or both.
  Status DeleteOutside(bool below, bool above, rocksdb::WriteBatch& batch) {
    std::string smallest = lo_.ToString(), largest;
    for (auto& level : Meta().levels) {
      for (auto& f : level.files) {
        smallest = std::min(smallest, f.smallestkey);
        largest = std::max(largest, f.largestkey);
      }
    }
    Status st;
    if (below && Slice(smallest).compare(lo_) < 0) st = batch.DeleteRange(family_.handle, smallest, lo_);
    if (st.ok() && above && hi_ != nullptr && Slice(largest).compare(*hi_) >= 0) {
      largest.push_back('\0');  // the end of a range is not in it
      st = batch.DeleteRange(family_.handle, *hi_, largest);
    }
    return st;
  }

  // The numbers of the files that have range tombstones.
  Status Tombstoned(std::set<uint64_t>* numbers) const {
    rocksdb::TablePropertiesCollection all;
    Status st = family_.db->GetPropertiesOfAllTables(family_.handle, &all);
    if (!st.ok()) return st;
    for (auto& p : all) {
      if (p.second->num_range_deletions == 0) continue;
      // .../000123.sst
      numbers->insert(strtoull(p.first.substr(p.first.rfind('/') + 1).c_str(), nullptr, 10));
    }
    return Status::OK();
  }

  // Moves level 0, and what has range tombstones or sticks out, down as far as it
  // takes until nothing of it is left.
  Status Settle() {
    for (int from = 0; from < family_.db->NumberLevels(family_.handle); from++) {
      const uint64_t newest = NewestFile(family_);
      const rocksdb::ColumnFamilyMetaData meta = Meta();
      if (meta.levels[from].files.empty()) continue;
      std::set<uint64_t> tombstoned;
      Status st = Tombstoned(&tombstoned);
      if (!st.ok()) return st;
      const int to = LevelBelow(meta, from);
      st = CompactLevel(store_, family_, from, to, from > 0, [&](const SstFileMetaData& f) {
        return f.file_number <= newest && (from == 0 || Outside(f) || tombstoned.count(f.file_number) > 0);
      });
      if (!st.ok()) return st;
    }
    return Status::OK();
  }

  // Settles the family only if a file sticks out.
  Status Trim() {
    for (auto& level : Meta().levels) {
      for (auto& f : level.files) {
        if (Outside(f)) return Settle();
      }
    }
    return Status::OK();
  }

  // Looks whether all of it is as it should be.
  ks_status Check() const {
    std::set<uint64_t> tombstoned;
    Status st = Tombstoned(&tombstoned);
    if (!st.ok()) return FromRocks(st);
    // By themselves: a compaction may hand them on to a file with another number.
    if (!tombstoned.empty()) {
      return MakeStatus(KS_INTERNAL, "clipping family " + std::to_string(family_.options.id) +
                                         " left range tombstones in file " + std::to_string(*tombstoned.begin()));
    }
    for (auto& level : Meta().levels) {
      for (auto& f : level.files) {
        if (level.level > 0 && !Outside(f)) continue;
        return MakeStatus(KS_INTERNAL, "clipping family " + std::to_string(family_.options.id) + " left " +
                                           f.relative_filename + " on level " + std::to_string(level.level));
      }
    }
    return OK();
  }

 private:
  ks_store* const store_;
  const Family& family_;
  const Slice lo_, end_;
  const Slice* const hi_;
};

// Absorption is the making of one family of the files of several stores.
class Absorption {
 public:
  Absorption(ks_store* s, const rocksdb::ColumnFamilyOptions& o, const std::string& scratch)
      : store_(s), scratch_(scratch), family_options_(o) {
    meta_.db_comparator_name = family_options_.comparator->Name();
  }

  // Links the files of a family into the scratch directory and checks them.
  ks_status Add(const Family& from) {
    Part part;
    ks_status st = Link(from, &part);
    if (st.code != KS_OK || !part.any) return st;
    for (auto& p : parts_) {
      if (part.smallest > p.largest || part.largest < p.smallest) continue;
      return MakeStatus(KS_CONFLICT, "two stores have keys in one range");
    }
    parts_.push_back(part);
    return OK();
  }

  size_t files() const { return meta_.files.size(); }

  Status Install(const char* name, void** handle) {
    rocksdb::ImportColumnFamilyOptions io;
    io.move_files = true;  // hard links; those in the scratch directory go
    rocksdb::ColumnFamilyHandle* h = nullptr;
    Status st = store_->db->CreateColumnFamilyWithImport(family_options_, name, io, meta_, &h);
    if (st.ok()) *handle = new FamilyHandle{h};
    return st;
  }

 private:
  struct Part {
    std::string smallest, largest;
    bool any = false;
  };

  ks_status Link(const Family& f, Part* part) {
    rocksdb::ColumnFamilyMetaData meta;
    f.db->GetColumnFamilyMetaData(f.handle, &meta);
    for (auto& level : meta.levels) {
      const SstFileMetaData* before = nullptr;
      for (auto& file : level.files) {
        if (level.level == 0) return MakeStatus(KS_CONFLICT, file.relative_filename + " is on level 0");
        if (before != nullptr && file.smallestkey <= before->largestkey) {
          // The versions of one key may lie in two files, which no import takes.
          return MakeStatus(file.smallestkey == before->largestkey ? KS_UNSUPPORTED : KS_CORRUPT,
                            file.relative_filename + " overlaps the file before it on its level");
        }
        before = &file;
        ks_status st = LinkFile(f, file, level.level);
        if (st.code != KS_OK) return st;
        part->smallest = part->any ? std::min(part->smallest, file.smallestkey) : file.smallestkey;
        part->largest = part->any ? std::max(part->largest, file.largestkey) : file.largestkey;
        part->any = true;
      }
    }
    return OK();
  }

  ks_status LinkFile(const Family& f, const SstFileMetaData& file, int level) {
    const std::string name = std::to_string(meta_.files.size()) + ".sst";
    const std::string path = scratch_ + "/" + name;
    Status st = f.db->GetEnv()->LinkFile(file.directory + "/" + file.relative_filename, path);
    if (!st.ok()) return FromRocks(st);
    ks_status checked = CheckFile(path, file);
    if (checked.code != KS_OK) return checked;
    rocksdb::LiveFileMetaData m;
    static_cast<SstFileMetaData&>(m) = file;
    m.relative_filename = name;
    m.name = "/" + name;
    m.directory = m.db_path = scratch_;
    m.column_family_name = f.handle->GetName();
    m.level = level;
    meta_.files.push_back(std::move(m));
    return OK();
  }

  // Checks a file itself: its checksums, and that it was written for such a family.
  ks_status CheckFile(const std::string& path, const SstFileMetaData& file) const {
    rocksdb::SstFileReader reader(rocksdb::Options(store_->db->GetDBOptions(), family_options_));
    Status st = reader.Open(path);
    if (st.ok()) st = reader.VerifyChecksum();
    if (!st.ok()) return FromRocks(st);
    auto p = reader.GetTableProperties();
    const std::string merge =
        family_options_.merge_operator == nullptr ? "nullptr" : family_options_.merge_operator->Name();
    const char* wrong = nullptr;
    if (p->comparator_name != family_options_.comparator->Name()) wrong = "comparator";
    if (p->merge_operator_name != merge) wrong = "merge operator";
    if (p->num_range_deletions != 0) wrong = "number of range tombstones";
    if (p->num_entries == 0) wrong = "number of entries";
    if (file.smallestkey > file.largestkey) wrong = "key range";
    return wrong == nullptr ? OK() : MakeStatus(KS_CONFLICT, "the " + std::string(wrong) + " of " + file.relative_filename);
  }

  ks_store* const store_;
  const std::string scratch_;
  const rocksdb::ColumnFamilyOptions family_options_;
  rocksdb::ExportImportFilesMetaData meta_;
  std::vector<Part> parts_;
};

}  // namespace keelstate

using namespace keelstate;

struct ks_import : Absorption, Counted {
  using Absorption::Absorption;
};

extern "C" {

ks_status ks_clip_drop_files(ks_store* s, ks_family* f, ks_range keep) {
  return Guarded([&] { return FromRocks(Clipping(s, *f, keep).DropFiles()); });
}

ks_status ks_clip_tombstones(ks_store* s, ks_family* f, ks_range keep, int sides, void* batch) {
  return Guarded([&] {
    return FromRocks(Clipping(s, *f, keep).DeleteOutside(sides & KS_BELOW, sides & KS_ABOVE, BatchOf(batch)));
  });
}

ks_status ks_clip_settle(ks_store* s, ks_family* f, ks_range keep) {
  return Guarded([&] { return FromRocks(Clipping(s, *f, keep).Settle()); });
}

ks_status ks_trim(ks_store* s, ks_family* f, ks_range keep) {
  return Guarded([&] { return FromRocks(Clipping(s, *f, keep).Trim()); });
}

ks_status ks_clip_check(ks_store* s, ks_family* f, ks_range keep) {
  return Guarded([&] { return Clipping(s, *f, keep).Check(); });
}

ks_import* ks_import_new(ks_store* s, void* options, const char* scratch) {
  return new ks_import(s, OptionsOf(options), scratch);
}

ks_status ks_import_add(ks_import* m, ks_family* from, size_t* files) {
  return Guarded([&] {
    ks_status st = m->Add(*from);
    *files = m->files();
    return st;
  });
}

ks_status ks_import_run(ks_import* m, const char* name, void** handle) {
  return Guarded([&] { return FromRocks(m->Install(name, handle)); });
}

void ks_import_free(ks_import* m) { delete m; }

}  // extern "C"
