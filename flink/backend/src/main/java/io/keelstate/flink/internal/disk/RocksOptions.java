package io.keelstate.flink.internal.disk;

import java.util.Properties;
import org.rocksdb.BlockBasedTableConfig;
import org.rocksdb.ChecksumType;
import org.rocksdb.ColumnFamilyOptions;
import org.rocksdb.DBOptions;
import org.rocksdb.Filter;
import org.rocksdb.IndexType;
import org.rocksdb.InfoLogLevel;
import org.rocksdb.Options;

/** How a disk's RocksDB is set up. Options without a setter in every release of Flink are given as text. */
final class RocksOptions {
    private static final long MAX_MEMTABLE = 64 << 20;
    private static final long MIN_MEMTABLE = 64 << 10;

    private RocksOptions() {}

    /** @param limit the slot's disk; a compaction should need only a small part of it */
    static Options of(long limit, RocksMemory memory, Filter filter) {
        long memtable = Math.max(MIN_MEMTABLE, Math.min(Math.min(MAX_MEMTABLE, memory.memtableBytes / 2), limit / 160));
        try (DBOptions database = database(memory);
                ColumnFamilyOptions family = ColumnFamilyOptions.getColumnFamilyOptionsFromProps(
                        family(memtable, limit))) {
            return new Options(database, family.setTableFormatConfig(tables(memory, filter)));
        }
    }

    private static DBOptions database(RocksMemory memory) {
        return new DBOptions().setCreateIfMissing(true).setErrorIfExists(true).setAvoidFlushDuringShutdown(true)
                .setWriteBufferManager(memory.memtables).setAllowConcurrentMemtableWrite(false)
                .setAllowFAllocate(false).setMaxBackgroundJobs(2).setCompactionReadaheadSize(256 << 10)
                .setInfoLogLevel(InfoLogLevel.HEADER_LEVEL).setStatsDumpPeriodSec(0)
                .setMaxManifestFileSize(4 << 20);
    }

    private static Properties family(long memtable, long limit) {
        Properties options = new Properties();
        options.setProperty("write_buffer_size", String.valueOf(memtable));
        options.setProperty("arena_block_size", String.valueOf(Math.min(memtable / 8, 1 << 20)));
        options.setProperty("max_write_buffer_number", "3");
        options.setProperty("memtable_whole_key_filtering", "true");
        options.setProperty("memtable_prefix_bloom_size_ratio", "0.02");
        options.setProperty("target_file_size_base", String.valueOf(memtable));
        options.setProperty("max_bytes_for_level_base", String.valueOf(4 * memtable));
        options.setProperty("max_compaction_bytes", String.valueOf(12 * memtable));
        // That does not bound a compaction of level 0, so writes wait before the level outgrows the headroom.
        long mostFiles = Math.max(8, Math.min(limit / 20 / memtable, 36));
        options.setProperty("level0_slowdown_writes_trigger", String.valueOf(mostFiles * 3 / 4));
        options.setProperty("level0_stop_writes_trigger", String.valueOf(mostFiles));
        options.setProperty("level_compaction_dynamic_level_bytes", "true");
        options.setProperty("compression", "kNoCompression");
        options.setProperty("bottommost_compression", "kLZ4Compression");
        return options;
    }

    /** Indexes and filters are cut into small blocks, so that those that do not fit the memory cost little to read. */
    private static BlockBasedTableConfig tables(RocksMemory memory, Filter filter) {
        return new BlockBasedTableConfig().setBlockCache(memory.cache).setFilterPolicy(filter)
                .setCacheIndexAndFilterBlocks(true).setCacheIndexAndFilterBlocksWithHighPriority(true)
                .setIndexType(IndexType.kTwoLevelIndexSearch).setPartitionFilters(true)
                .setPinL0FilterAndIndexBlocksInCache(true)
                .setPinTopLevelIndexAndFilter(true).setFormatVersion(5).setChecksumType(ChecksumType.kxxHash64);
    }
}
