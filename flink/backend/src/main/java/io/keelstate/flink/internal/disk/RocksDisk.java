package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import java.nio.file.Files;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.List;
import javax.annotation.Nullable;
import org.apache.flink.runtime.memory.MemoryManager;
import org.apache.flink.runtime.memory.OpaqueMemoryResource;
import org.apache.flink.util.FileUtils;
import org.apache.flink.util.IOUtils;
import org.rocksdb.BloomFilter;
import org.rocksdb.FlushOptions;
import org.rocksdb.NativeLibraryLoader;
import org.rocksdb.Options;
import org.rocksdb.ReadOptions;
import org.rocksdb.RocksDB;
import org.rocksdb.RocksDBException;
import org.rocksdb.RocksIterator;
import org.rocksdb.Slice;
import org.rocksdb.WriteBatch;
import org.rocksdb.WriteOptions;

/** A disk in the RocksDB that Flink ships, without a log. A key is the key group in two bytes, and the row's key. */
final class RocksDisk implements Disk {
    private static final int GROUP_BYTES = 2;
    /** Bounds the native memory of a write. */
    private static final int BATCH_BYTES = 256 << 10;

    private final Scratch scratch;
    /** What has to be closed, newest first. */
    private final Deque<AutoCloseable> owned = new ArrayDeque<>();
    private final RocksMemory memory;
    private final ReadOptions reads;
    private final WriteOptions writes;
    private final RocksDB db;

    private RocksDisk(Scratch scratch, long limit, OpaqueMemoryResource<RocksMemory> lease) throws IOException {
        this.scratch = scratch;
        memory = own(lease).getResourceHandle();
        memory.disks.incrementAndGet();
        owned.push(memory.disks::decrementAndGet);
        try {
            reads = own(new ReadOptions().setFillCache(false));
            writes = own(new WriteOptions().setDisableWAL(true));
            Options options = own(RocksOptions.of(limit, memory, own(new BloomFilter(10))));
            db = own(RocksDB.open(options, scratch.dir.toString()));
        } catch (RocksDBException | RuntimeException e) {
            IOUtils.closeAllQuietly(owned);
            throw failure(e);
        }
    }

    /**
     * @throws LinkageError if there is no RocksDB
     * @throws Exception other than an IOException, if the managed memory is taken
     */
    static Disk open(Scratch scratch, long limit, MemoryManager slot, double fraction) throws Exception {
        // Where this fails, RocksDB.loadLibrary alone would leave other callers waiting for it.
        try {
            NativeLibraryLoader.getInstance().loadLibrary(scratch.dir.toString());
        } catch (UnsatisfiedLinkError notExecutable) {
            NativeLibraryLoader.getInstance().loadLibrary(null);
        }
        RocksDB.loadLibrary();
        FileUtils.cleanDirectory(scratch.dir.toFile());
        return new RocksDisk(scratch, limit,
                slot.getSharedMemoryResourceForManagedMemory("keelstate-disk-tier", RocksMemory::new, fraction));
    }

    private <T extends AutoCloseable> T own(T resource) {
        owned.push(resource);
        return resource;
    }

    private static IOException failure(Exception cause) {
        return new IOException(cause.getMessage(), cause);
    }

    private static byte[] keyOf(int group, byte[] key) {
        byte[] stored = new byte[GROUP_BYTES + key.length];
        stored[0] = (byte) (group >>> 8);
        stored[1] = (byte) group;
        System.arraycopy(key, 0, stored, GROUP_BYTES, key.length);
        return stored;
    }

    @Override
    @Nullable
    public byte[] get(int group, byte[] key) throws IOException {
        try {
            return db.get(reads, keyOf(group, key));
        } catch (RocksDBException e) {
            throw failure(e);
        }
    }

    @Override
    public Page page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly)
            throws IOException {
        // With the bound, RocksDB does not walk over the deleted rows behind the range.
        try (Slice bound = new Slice(keyOf(group, end));
                ReadOptions options = new ReadOptions().setIterateUpperBound(bound);
                RocksIterator rows = db.newIterator(options)) {
            List<Row> page = new ArrayList<>();
            long bytes = 0;
            for (rows.seek(keyOf(group, from)); rows.isValid(); rows.next()) {
                byte[] stored = rows.key();
                byte[] key = Arrays.copyOfRange(stored, GROUP_BYTES, stored.length);
                byte[] value = keysOnly || page.size() == maxRows ? null : rows.value();
                bytes += key.length + (value == null ? 0 : value.length);
                if (page.size() == maxRows || bytes > maxBytes && !page.isEmpty()) {
                    return new Page(page, key);
                }
                page.add(new Row(key, value));
            }
            rows.status(); // a damaged block looks like the end
            return new Page(page, null);
        } catch (RocksDBException e) {
            throw failure(e);
        }
    }

    @Override
    public void write(int group, List<Row> rows) throws IOException {
        try (WriteBatch batch = new WriteBatch()) {
            long bytes = 0;
            for (int i = 0; i < rows.size(); i++) {
                Row row = rows.get(i);
                if (row.value() == null) {
                    batch.delete(keyOf(group, row.key()));
                } else {
                    batch.put(keyOf(group, row.key()), row.value());
                    bytes += row.value().length;
                }
                bytes += row.key().length;
                if (bytes > BATCH_BYTES || i == rows.size() - 1) {
                    db.write(writes, batch);
                    batch.clear();
                    bytes = 0;
                }
            }
        } catch (RocksDBException e) {
            throw failure(e);
        }
    }

    @Override
    public void drop(int first, int last) throws IOException {
        byte[] from = keyOf(first, RowKeys.FIRST);
        byte[] end = keyOf(last, RowKeys.END);
        try {
            db.deleteFilesInRanges(db.getDefaultColumnFamily(), List.of(from, end), false);
            db.deleteRange(writes, from, end);
            db.compactRange(from, end);
        } catch (RocksDBException e) {
            throw failure(e);
        }
    }

    /** RocksDB flushes only the disk that is being written when the slot's memtables are full, however small it is. */
    @Override
    public void tend() throws IOException {
        if (!Files.isDirectory(scratch.dir)) { // the open files would work on until the next flush
            throw new IOException(scratch.dir + " has been deleted");
        }
        try (FlushOptions later = new FlushOptions().setWaitForFlush(false).setAllowWriteStall(true)) {
            int disks = memory.disks.get();
            if (disks > 1 && db.getLongProperty("rocksdb.num-entries-active-mem-table") > 0
                    && db.getLongProperty("rocksdb.cur-size-active-mem-table") > memory.memtableBytes / 2 / disks) {
                db.flush(later);
            }
        } catch (RocksDBException e) {
            throw failure(e);
        }
    }

    @Override
    public long bytes() {
        return scratch.bytes();
    }

    @Override
    public void interrupt() {
        db.cancelAllBackgroundWork(false);
    }

    @Override
    public void close() {
        IOUtils.closeAllQuietly(owned);
        scratch.deleteLater();
    }
}
