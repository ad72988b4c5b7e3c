// The C interface between package rocks and its native code, which does what
// RocksDB's C API lacks. No function calls back into Go. ks_live_objects counts
// what is not freed yet. A void* is the C handle inside a grocksdb object
// (handle.go); grocksdb owns it.
#pragma once

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

typedef struct ks_driver ks_driver;
typedef struct ks_store ks_store;
typedef struct ks_family ks_family;
typedef struct ks_import ks_import;
typedef struct ks_iter ks_iter;
// Handles on hot paths are typed, because cgo checks each void* at run time.
typedef struct rocksdb_snapshot_t rocksdb_snapshot_t;
typedef struct rocksdb_writebatch_t rocksdb_writebatch_t;

// Codes of ks_status; errors.go maps them to sentinels.
enum {
  KS_OK = 0,
  KS_ROCKSDB,  // the message is the text of a RocksDB status
  KS_CORRUPT,
  KS_INVALID,
  KS_UNSUPPORTED,
  KS_NO_FAMILY,
  KS_INTERNAL,
  KS_BAD_OPERAND,
  KS_OPERAND_VERSION,
  KS_CONFLICT,
};

// A status with a message, which the receiver frees by free(); NULL when OK.
typedef struct {
  int code;
  char* message;
} ks_status;

// How a family is made; the numbers are those of engine.FamilyOptions.
typedef struct {
  uint32_t id;
  uint8_t use;
  uint8_t merge;
  uint8_t group_width;  // 0: the family has no prefix
  uint8_t filter;       // FilterMode
  uint8_t compact_deletions;
} ks_family_options;

int64_t ks_live_objects(void);

int ks_supports_compression(int type);

// Bounds the descriptors that the SST files of all stores hold for reading.
void ks_limit_table_files(size_t limit);

// The block cache and the write buffer manager that all stores share.
// With shard_bits -1, RocksDB chooses the number of the cache's shards.
ks_driver* ks_driver_new(size_t cache_bytes, size_t write_buffer_bytes, int shard_bits);
void ks_driver_free(ks_driver* d);
uint64_t ks_driver_cache_usage(ks_driver* d);
uint64_t ks_driver_memtable_usage(ks_driver* d);

// Adds the listener, the logger, file checksums and the memory budget to the
// options of a database. Call ks_store_attach once it is open.
ks_store* ks_store_new(ks_driver* d, const char* dir, void* options);
void ks_store_attach(ks_store* s, void* db);
// Makes ks_compact and ks_clip_settle return early from now on.
void ks_interrupt(ks_store* s);
// Shuts the database down and returns the status, which rocksdb_close discards.
// All families, snapshots and iterators must have been released.
ks_status ks_shutdown(ks_store* s);
void ks_store_free(ks_store* s);

// Adds the factories, the prefix transform and the merge operator to the options
// of a column family.
ks_family* ks_family_new(ks_driver* d, ks_family_options o, void* options);
// Batches can name a family between these two calls.
void ks_family_attach(ks_store* s, ks_family* f, void* handle);
void ks_family_detach(ks_store* s, ks_family* f);
void ks_family_free(ks_family* f);
void ks_family_set_use(ks_family* f, uint8_t use);
void ks_family_set_horizon(ks_family* f, uint64_t horizon);
void ks_family_set_filter(ks_family* f, uint8_t mode);
void ks_family_set_bulk(ks_family* f);

// See tuning.Usage. Taking the counts resets them.
typedef struct {
  uint64_t gets, prefix_scans, absent, ordered_scans;
} ks_usage;
ks_usage ks_family_take_usage(ks_family* f);
// Whether the newest memtable is a hash table, or becomes one with its first write.
int ks_family_is_hashed(ks_family* f);
// One line per file: level, raw bytes, data bytes, filter bytes, codec. The caller frees it.
ks_status ks_family_tables(ks_family* f, char** text);

// Replaces the content of a write batch with the operations of an engine.Batch.
// Fails if there is a background error.
ks_status ks_unpack_batch(ks_store* s, const char* packed, size_t len, rocksdb_writebatch_t* batch);

// Reads one key: *found tells whether it is there, *value_len its length; the
// value is copied to buf if it fits. persisted reads what a crash would leave.
ks_status ks_get(ks_family* f, rocksdb_snapshot_t* v, int persisted, const char* key, size_t key_len, char* buf, size_t cap,
                 int* found, size_t* value_len);

// Reads n keys, packed as length u32 and bytes. The answer is per key a length
// u32 (0xffffffff: absent) and the value; it is in buf if it fits, else in
// *big, which the receiver frees by free(). *used is its length.
ks_status ks_multi_get(ks_family* f, rocksdb_snapshot_t* v, const char* keys, size_t keys_len, size_t n, char* buf,
                       size_t cap, char** big, size_t* used);

enum {
  KS_SCAN_REVERSE = 1,
  KS_SCAN_KEYS_ONLY = 2,
  KS_SCAN_HAS_HI = 4,
  KS_SCAN_ONCE = 8,
  KS_SCAN_WHOLE = 16,
};

// What a scan call filled: count entries in used bytes, each as key length u32,
// value length u32, rows skipped before it u32, key, value. If need is not 0 the next entry
// needs a buffer of that size and nothing was filled. skipped adds up the deleted and
// overwritten rows of the block, with those between the last entry and the end of the scan.
typedef struct {
  size_t used, count, need, skipped;
} ks_block;

// Starts a scan and fills the first block. *out is NULL if the scan is over,
// else an iterator that ks_iter_free frees.
ks_status ks_scan(ks_family* f, rocksdb_snapshot_t* v, const char* lo, size_t lo_len, const char* hi, size_t hi_len,
                  int flags, char* buf, size_t cap, size_t max_entries, ks_block* block, ks_iter** out);
// Fills the next block; *done tells that the scan is over.
ks_status ks_iter_fill(ks_iter* it, char* buf, size_t cap, size_t max_entries, ks_block* block, int* done);
void ks_iter_free(ks_iter* it);

// Flushes n families atomically.
ks_status ks_flush(ks_store* s, ks_family** families, size_t n);
// Rewrites the files of a family. It flushes nothing.
ks_status ks_compact(ks_store* s, ks_family* f);

// Rewrites runs of small neighbouring files as one file each, unless the family has not changed
// since that was last done. It sets *again if compactions may still bring further files.
ks_status ks_merge_small_files(ks_store* s, ks_family* f, int* again);
// The number of range deletions that were written since a flush last began.
uint64_t ks_range_deletions(ks_store* s);

// The largest backlog of compactions among the families that were written since the last call,
// or had at least many then. It is counted in files on level 0.
uint64_t ks_backlog(ks_store* s, uint64_t many);

// Gives the flushes of all stores at least so many threads.
void ks_reserve_flush_threads(int threads);

// Keeps this thread from syncing what is under a path, until it is called with NULL.
void ks_skip_syncs_under(const char* path);

// The keys in [lo, hi), or from lo on if has_hi is 0.
typedef struct {
  const char *lo, *hi;
  size_t lo_len, hi_len;
  int has_hi;
} ks_range;

enum {
  KS_BELOW = 1,
  KS_ABOVE = 2,
};

// The steps of clipping a flushed family to a range (clip.go). Nobody else may
// write meanwhile, and no snapshot may be open.
ks_status ks_clip_drop_files(ks_store* s, ks_family* f, ks_range keep);
// Adds range deletions to a write batch for the keys on the given sides.
ks_status ks_clip_tombstones(ks_store* s, ks_family* f, ks_range keep, int sides, void* batch);
ks_status ks_clip_settle(ks_store* s, ks_family* f, ks_range keep);
ks_status ks_clip_check(ks_store* s, ks_family* f, ks_range keep);
// Is ks_clip_settle if a file reaches outside the range.
ks_status ks_trim(ks_store* s, ks_family* f, ks_range keep);
// The calling thread's flag. While it is set, from any thread, its manual compactions return early.
void* ks_cancel_flag(void);
void ks_set_cancelled(void* flag, int value);

// An import builds a column family from the files of clipped families with
// disjoint key ranges. scratch is a directory on the store's volume.
ks_import* ks_import_new(ks_store* s, void* options, const char* scratch);
// Links and checks the files of a flushed family. *files is the total so far.
ks_status ks_import_add(ks_import* m, ks_family* from, size_t* files);
// Creates the column family. *handle is a C handle for grocksdb to own.
ks_status ks_import_run(ks_import* m, const char* name, void** handle);
void ks_import_free(ks_import* m);

ks_status ks_verify(ks_store* s);
// Reads the footer and the properties of one table file.
ks_status ks_open_table(const char* path);
// The files that the database needs at this moment, each ended by a zero byte,
// to be freed by free(), and how much of the newest MANIFEST is valid.
ks_status ks_live_files(ks_store* s, char** names, size_t* len, uint64_t* manifest_size);
// Reads an SST file beside the database and checks all of its checksums.
ks_status ks_verify_file(ks_store* s, const char* path);
// Records the text of a RocksDB status as the background error, if there is none.
void ks_latch_error(ks_store* s, const char* text);
// The first background error, which stands as long as the store is open, and the
// duration of the last flush of any family.
ks_status ks_background_error(ks_store* s);
uint64_t ks_last_flush_micros(ks_store* s);

// For tests: folds values, packed as length u32 and bytes, with the merge
// operator of a kind, through FullMerge or, with partial set, PartialMerge.
// *ok tells whether the operator accepted them; the result as in ks_multi_get.
ks_status ks_merge_for_test(uint8_t kind, int has_base, int partial, const char* values, size_t len, size_t n,
                            char** big, size_t* used, int* ok);
// Gives unused memory of the C allocator back to the system.
void ks_release_free_memory(void);
// For tests: keeps RocksDB in the whole process from compacting by itself, or lets
// it go on; returns when it is so.
void ks_hold_compactions_for_test(int hold);
// For tests: RocksDB's own compactions pause after they have picked their files, while the
// bit of their output level is set.
void ks_pause_compactions_for_test(ks_store* s, uint32_t levels);
// For tests: how many compactions are paused, and how often a manual one has waited for another.
void ks_compaction_waits_for_test(ks_store* s, uint64_t* paused, uint64_t* waits);
// For tests: one fact about each object, as C++ sees it through the C handle. The
// receiver frees the text by free().
char* ks_describe_for_test(void* options, void* db, void* family, void* snapshot, void* batch);
// For tests: whether our file checksum is RocksDB's, for data that is fed in two parts.
int ks_checksums_agree_for_test(const char* data, size_t len, size_t cut);
// For tests: length of the prefix of a key.
size_t ks_prefix_for_test(uint8_t width, const char* key, size_t len);

#ifdef __cplusplus
}
#endif
