package io.keelstate.flink.internal.disk;

import java.util.concurrent.atomic.AtomicInteger;
import org.rocksdb.Cache;
import org.rocksdb.LRUCache;
import org.rocksdb.WriteBufferManager;

/** The managed memory of a slot, as one block cache that the memtables of all its disks are charged to. */
final class RocksMemory implements AutoCloseable {
    final Cache cache;
    final WriteBufferManager memtables;
    final long memtableBytes;
    /** How many are open. */
    final AtomicInteger disks = new AtomicInteger();

    /**
     * Memtables may exceed their budget by half before the cache hears of it, and compactions have buffers outside it.
     * So the cache gets less than all.
     */
    RocksMemory(long bytes) {
        memtableBytes = bytes * 2 / 5;
        cache = new LRUCache(bytes * 3 / 4, -1, false, 0.5);
        memtables = new WriteBufferManager(memtableBytes, cache);
    }

    @Override
    public void close() {
        memtables.close();
        cache.close();
    }
}
