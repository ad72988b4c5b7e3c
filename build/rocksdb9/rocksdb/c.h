// Lets grocksdb v1.7.15 compile against RocksDB 9, which removed three functions of
// the C API and changed two. Keelstate calls only the last one, without force.
#pragma once

#include_next <rocksdb/c.h>

static inline void rocksdb_block_based_options_set_block_cache_compressed(rocksdb_block_based_table_options_t* o,
                                                                          rocksdb_cache_t* cache) {}
static inline void rocksdb_options_set_access_hint_on_compaction_start(rocksdb_options_t* o, int hint) {}
static inline int rocksdb_options_get_access_hint_on_compaction_start(rocksdb_options_t* o) { return 0; }

static inline void shim_set_plain_table_factory(rocksdb_options_t* o, uint32_t key_len, int bloom_bits, double ratio,
                                                size_t sparseness) {
  rocksdb_options_set_plain_table_factory(o, key_len, bloom_bits, ratio, sparseness, 0, 0, 0, 0);
}
#define rocksdb_options_set_plain_table_factory shim_set_plain_table_factory

static inline void shim_enable_file_deletions(rocksdb_t* db, unsigned char force, char** err) {
  rocksdb_enable_file_deletions(db, err);
}
#define rocksdb_enable_file_deletions shim_enable_file_deletions
