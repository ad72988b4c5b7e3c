package io.keelstate.flink.internal.cache;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Row;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.VarHandle;
import java.nio.ByteOrder;
import java.util.Arrays;
import java.util.List;
import javax.annotation.Nullable;

/** All rows of a key range, packed into one array so that a row costs no object. */
final class Block {
    /** The size above which a block is split. */
    static final int MAX_BYTES = 4096;
    /** The length of a row's key with its flags in the lowest bits, and the length of its value. */
    static final int HEADER = 4 + 4;

    /** What a row costs while it is in flight, besides its bytes: two arrays, a record and a protobuf entry. */
    static final int FLIGHT_OVERHEAD = 160;

    private static final int DIRTY = 1;
    private static final int DELETED = 2;
    /** The store may have the key, so deleting it takes a write. */
    private static final int STORED = 4;
    private static final int FLAG_BITS = 3;
    /** The block, the headers of its four arrays, and its entries in the group's index and the dirty list. */
    private static final int OVERHEAD = 88 + 4 * 20 + 32 + 8;

    private static final VarHandle INT = MethodHandles.byteArrayViewVarHandle(int[].class, ByteOrder.LITTLE_ENDIAN);
    private static final int[] NO_ROWS = {};

    final Group group;
    final byte[] lo;
    byte[] hi;
    /** The write-back that has the block's newest flushed rows. */
    long written;
    /** The memory that a write-back of the dirty rows takes. */
    int dirtyBytes;

    // The cache's bookkeeping.
    Block older = this;
    Block newer = this;
    boolean referenced;
    /** See {@link Eviction}. A read and a write in a row are one use. */
    boolean onTrial;
    byte uses;
    boolean passedSlowly;
    /** Its place in its group's list of dirty blocks. */
    int dirtyIndex;
    int charged;
    int chargedDirty;

    private byte[] data = RowKeys.FIRST;
    private int used;
    private int live;
    /** Where the rows start, in the order of their keys. */
    private int[] offsets = NO_ROWS;
    private int count;

    Block(Group group, byte[] lo, byte[] hi) {
        this.group = group;
        this.lo = lo;
        this.hi = hi;
    }

    /** A block of rows as the store has them. */
    Block(Group group, byte[] lo, byte[] hi, List<Row> rows) {
        this(group, lo, hi);
        int bytes = 0;
        for (Row row : rows) {
            bytes += sizeOf(row);
        }
        if (bytes > 0) {
            data = new byte[bytes];
            offsets = new int[rows.size()];
        }
        for (Row row : rows) {
            offsets[count++] = store(STORED, row.key(), requireNonNull(row.value()));
        }
    }

    static int sizeOf(Row row) {
        return HEADER + row.key().length + requireNonNull(row.value()).length;
    }

    int footprint() {
        return OVERHEAD + lo.length + hi.length + data.length + 4 * offsets.length;
    }

    int count() {
        return count;
    }

    int liveBytes() {
        return live;
    }

    private int keyLength(int at) {
        return (int) INT.get(data, at) >>> FLAG_BITS;
    }

    private int valueLength(int at) {
        return (int) INT.get(data, at + 4);
    }

    private int size(int at) {
        return HEADER + keyLength(at) + valueLength(at);
    }

    int compare(int index, byte[] key) {
        int start = offsets[index] + HEADER;
        return Arrays.compareUnsigned(data, start, start + keyLength(offsets[index]), key, 0, key.length);
    }

    /** The index of a key, or -(its place) - 1. */
    int find(byte[] key) {
        int low = 0;
        int high = count - 1;
        while (low <= high) {
            int middle = (low + high) >>> 1;
            int order = compare(middle, key);
            if (order == 0) {
                return middle;
            } else if (order < 0) {
                low = middle + 1;
            } else {
                high = middle - 1;
            }
        }
        return -low - 1;
    }

    byte[] key(int index) {
        int start = offsets[index] + HEADER;
        return Arrays.copyOfRange(data, start, start + keyLength(offsets[index]));
    }

    /** Null for a deleted row. */
    @Nullable
    byte[] value(int index) {
        int at = offsets[index];
        int start = at + HEADER + keyLength(at);
        return isDeleted(index) ? null : Arrays.copyOfRange(data, start, start + valueLength(at));
    }

    boolean isDeleted(int index) {
        return (data[offsets[index]] & DELETED) != 0;
    }

    /** Whether a row has not been flushed yet, and is smaller than the given size. */
    boolean isSmallAndDirty(int index, int bytes) {
        return (data[offsets[index]] & (DIRTY | DELETED)) == DIRTY && valueLength(offsets[index]) < bytes;
    }

    long cellHash(int index) {
        int start = offsets[index] + HEADER;
        return CellFilter.hash(data, start, RowKeys.cellEnd(data, start));
    }

    /**
     * Sets a key, or deletes it if the value is null.
     *
     * @param index what {@link #find} returns for the key
     * @param blind the block was made for this write, so the store may have the key
     */
    void put(int index, byte[] key, @Nullable byte[] value, boolean blind) {
        int flags = DIRTY | (value == null ? DELETED : 0) | (blind ? STORED : 0);
        if (index >= 0) {
            if (value == null ? isDeleted(index) : overwrite(index, value)) {
                return;
            }
            flags |= data[offsets[index]] & STORED;
            remove(index);
        }
        if (value != null || (flags & STORED) != 0) {
            insert(index >= 0 ? index : -index - 1, flags, key, value == null ? RowKeys.FIRST : value);
        }
    }

    /** Replaces a value of the same length in place. An equal one stays clean. */
    private boolean overwrite(int index, byte[] value) {
        int at = offsets[index];
        if (isDeleted(index) || valueLength(at) != value.length) {
            return false;
        }
        int start = at + HEADER + keyLength(at);
        if ((data[at] & DIRTY) == 0) {
            if (Arrays.equals(data, start, start + value.length, value, 0, value.length)) {
                return true;
            }
            data[at] |= DIRTY;
            dirtyBytes += size(at) + FLIGHT_OVERHEAD;
        }
        System.arraycopy(value, 0, data, start, value.length);
        return true;
    }

    private void remove(int index) {
        int at = offsets[index];
        int size = size(at);
        live -= size;
        dirtyBytes -= (data[at] & DIRTY) * (size + FLIGHT_OVERHEAD);
        if (at + size == used) {
            used = at;
        }
        System.arraycopy(offsets, index + 1, offsets, index, --count - index);
    }

    private void insert(int index, int flags, byte[] key, byte[] value) {
        int size = HEADER + key.length + value.length;
        if (used + size > data.length) {
            repack(live + size + Math.min(live / 2, MAX_BYTES / 4));
        }
        if (count == offsets.length) {
            offsets = Arrays.copyOf(offsets, count + count / 2 + 2);
        }
        System.arraycopy(offsets, index, offsets, index + 1, count++ - index);
        offsets[index] = store(flags, key, value);
        dirtyBytes += size + FLIGHT_OVERHEAD;
    }

    private int store(int flags, byte[] key, byte[] value) {
        int at = used;
        INT.set(data, at, key.length << FLAG_BITS | flags);
        INT.set(data, at + 4, value.length);
        System.arraycopy(key, 0, data, at + HEADER, key.length);
        System.arraycopy(value, 0, data, at + HEADER + key.length, value.length);
        used += size(at);
        live += size(at);
        return at;
    }

    private void repack(int capacity) {
        byte[] next = new byte[capacity];
        used = 0;
        for (int i = 0; i < count; i++) {
            int size = size(offsets[i]);
            System.arraycopy(data, offsets[i], next, used, size);
            offsets[i] = used;
            used += size;
        }
        data = next;
    }

    /** Gives back the memory of removed rows once that is most of it. */
    void trim() {
        if (data.length > 2 * live + MAX_BYTES / 4) {
            repack(live);
            offsets = Arrays.copyOf(offsets, count);
        }
    }

    /** Moves the rows from an index on to a new block. */
    Block split(int index) {
        Block upper = new Block(group, key(index), hi);
        upper.take(this, index);
        upper.referenced = referenced;
        hi = upper.lo;
        count = index;
        live -= upper.live;
        dirtyBytes -= upper.dirtyBytes;
        repack(live);
        return upper;
    }

    /** Takes in the block that starts where this one ends. */
    void absorb(Block upper) {
        take(upper, 0);
        hi = upper.hi;
        referenced |= upper.referenced;
    }

    private void take(Block other, int from) {
        int bytes = 0;
        for (int i = from; i < other.count; i++) {
            bytes += other.size(other.offsets[i]);
        }
        repack(live + bytes);
        offsets = Arrays.copyOf(offsets, count + other.count - from);
        for (int i = from; i < other.count; i++) {
            int size = other.size(other.offsets[i]);
            System.arraycopy(other.data, other.offsets[i], data, used, size);
            dirtyBytes += (data[used] & DIRTY) * (size + FLIGHT_OVERHEAD);
            offsets[count++] = used;
            used += size;
        }
        live += bytes;
        written = Math.max(written, other.written);
    }

    /** Hands the dirty rows to a write-back. Deleted ones leave the block, whose bounds say that they are absent. */
    void flush(long number, List<Row> out) {
        int kept = 0;
        for (int i = 0; i < count; i++) {
            int at = offsets[i];
            if ((data[at] & DIRTY) != 0) {
                out.add(new Row(key(i), value(i)));
            }
            if (isDeleted(i)) {
                live -= size(at);
            } else {
                data[at] = (byte) (data[at] & ~DIRTY | STORED);
                offsets[kept++] = at;
            }
        }
        count = kept;
        dirtyBytes = 0;
        written = number;
        trim();
    }
}
