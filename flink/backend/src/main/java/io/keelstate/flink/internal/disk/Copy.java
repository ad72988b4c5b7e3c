package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.locks.ReadWriteLock;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import java.util.function.IntPredicate;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;

/** A disk, and how far it has each key group. Only the tier's thread changes it. */
final class Copy {
    /** One key group. */
    static final class Part {
        final int group;
        /** The disk answers for the keys below it. */
        volatile byte[] cursor = RowKeys.FIRST;
        /** The task's reads, on disk or not. Counts may get lost, since they only set priorities. */
        long reads;

        Part(int group) {
            this.group = group;
        }

        boolean isBegun() {
            return cursor.length > 0;
        }

        boolean isWhole() {
            return RowKeys.compare(cursor, RowKeys.END) >= 0;
        }
    }

    final List<Part> parts = new ArrayList<>();
    private final Disk disk;
    /** Readers share it. Whoever takes rows away from under them has it alone for an instant. */
    private final ReadWriteLock reading = new ReentrantReadWriteLock();
    @GuardedBy("reading")
    private boolean closed;

    /** @param unused tells the key groups that have never had a row */
    Copy(Disk disk, int firstGroup, int groups, IntPredicate unused) {
        this.disk = disk;
        for (int group = firstGroup; group < firstGroup + groups; group++) {
            parts.add(new Part(group));
            part(group).cursor = unused.test(group) ? RowKeys.END : RowKeys.FIRST;
        }
    }

    Part part(int group) {
        return parts.get(group - parts.get(0).group);
    }

    /** Whether the disk answers for [from, end), or for the one key if end is null. */
    boolean has(int group, byte[] from, @Nullable byte[] end) {
        byte[] cursor = part(group).cursor;
        return end == null ? RowKeys.compare(from, cursor) < 0 : RowKeys.compare(end, cursor) <= 0;
    }

    /** Returns null unless the disk answers for all keys. */
    @Nullable
    List<byte[]> get(int group, List<byte[]> keys) throws IOException {
        part(group).reads += keys.size();
        reading.readLock().lock();
        try {
            for (byte[] key : keys) {
                if (closed || !has(group, key, null)) {
                    return null;
                }
            }
            byte[][] values = new byte[keys.size()][];
            for (int i = 0; i < values.length; i++) {
                values[i] = disk.get(group, keys.get(i));
            }
            return Arrays.asList(values);
        } finally {
            reading.readLock().unlock();
        }
    }

    /** Returns null if the range starts at the cursor or above. A page ends at the cursor. */
    @Nullable
    Page page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly) throws IOException {
        part(group).reads++;
        reading.readLock().lock();
        try {
            byte[] cursor = part(group).cursor;
            if (closed || RowKeys.compare(from, cursor) >= 0) {
                return null;
            }
            boolean cut = RowKeys.compare(cursor, end) < 0;
            Page page = disk.page(group, from, cut ? cursor : end, maxRows, maxBytes, keysOnly);
            return cut && page.next() == null ? new Page(page.rows(), cursor) : page;
        } finally {
            reading.readLock().unlock();
        }
    }

    /** Stores the rows of a write-back that are below the cursors. */
    void write(int group, List<Row> rows) throws IOException {
        Part part = part(group);
        if (part.isBegun()) {
            disk.write(group, part.isWhole() ? rows : within(rows, RowKeys.FIRST, part.cursor));
        }
    }

    /** Stores the page that starts at the cursor, with newer changes on top, and moves the cursor behind it. */
    void extend(Part part, Page page, List<List<Row>> newer) throws IOException {
        byte[] next = page.next() != null ? page.next() : RowKeys.END;
        disk.write(part.group, page.rows());
        for (List<Row> changes : newer) {
            disk.write(part.group, within(changes, part.cursor, next));
        }
        part.cursor = next;
    }

    private static List<Row> within(List<Row> rows, byte[] from, byte[] end) {
        return rows.stream().filter(row -> RowKeys.compare(row.key(), from) >= 0 && RowKeys.compare(row.key(), end) < 0)
                .toList();
    }

    /**
     * Chooses about a share of the key groups on the disk: the neighbours with the fewest reads. Neighbours share
     * files, so their space is freed with little work.
     */
    List<Part> leastRead(double share) {
        if (share <= 0) {
            return List.of();
        }
        List<Part> begun = parts.stream().filter(Part::isBegun).toList();
        int count = (int) Math.min(begun.size(), Math.ceil(share * begun.size()));
        int best = 0;
        long least = 0;
        long againstFirst = 0;
        for (int start = 1; count > 0 && start + count <= begun.size(); start++) {
            againstFirst += begun.get(start + count - 1).reads - begun.get(start - 1).reads;
            if (againstFirst <= least) {
                least = againstFirst;
                best = start;
            }
        }
        return begun.subList(best, best + count);
    }

    /** Takes what {@link #leastRead} has chosen off the disk. */
    void drop(List<Part> dropped) throws IOException {
        reading.writeLock().lock();
        dropped.forEach(part -> part.cursor = RowKeys.FIRST);
        reading.writeLock().unlock();
        disk.drop(dropped.get(0).group, dropped.get(dropped.size() - 1).group);
    }

    void tend() throws IOException {
        disk.tend();
    }

    long bytes() {
        return disk.bytes();
    }

    /** Any thread may call it. */
    void interrupt() {
        reading.readLock().lock();
        try {
            if (!closed) {
                disk.interrupt();
            }
        } finally {
            reading.readLock().unlock();
        }
    }

    void close() {
        reading.writeLock().lock();
        closed = true;
        reading.writeLock().unlock();
        disk.close();
    }
}
