package io.keelstate.flink.internal.cache;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Row;
import java.nio.ByteBuffer;
import java.util.List;
import javax.annotation.Nullable;

/** Reads and writes of rows in the blocks. The caller holds the cache's lock. Writes need nothing from the store. */
final class CachedRows {
    /** Up to this size, further elements join a list's unflushed segment. */
    private static final int SEGMENT_BYTES = 1024;

    final Blocks blocks = new Blocks();
    final Group[] groups;
    private final RowStore store;
    private final int firstGroup;
    /** Above the number of every list segment. */
    long sequence;

    CachedRows(RowStore store, int firstGroup, int groupCount, long sequence) {
        this.store = store;
        this.firstGroup = firstGroup;
        this.sequence = sequence;
        groups = new Group[groupCount];
        for (int i = 0; i < groupCount; i++) {
            groups[i] = new Group(firstGroup + i);
            if (store.isUnused(firstGroup + i)) {
                groups[i].filter = new CellFilter();
                groups[i].surveyed = RowKeys.END;
                blocks.add(new Block(groups[i], RowKeys.FIRST, RowKeys.END));
            }
        }
    }

    Group group(int id) {
        return groups[id - firstGroup];
    }

    /** The block for a key of a cell, or null if only the store can tell. */
    @Nullable
    private Block inCell(Group group, byte[] key) {
        Block block = group.covering(key);
        if (block == null && group.filter != null) {
            byte[] cell = RowKeys.cellOf(key);
            if (group.storesNothingElseOf(cell)) {
                blocks.cover(group, cell, RowKeys.prefixEnd(cell), List.of());
                block = group.covering(key);
            }
        }
        if (block != null) {
            block.referenced = true;
        }
        return block;
    }

    @Nullable
    byte[] get(Group group, byte[] key) throws Miss {
        Block block = inCell(group, key);
        if (block == null) {
            throw new Miss(group, key, null, 1);
        }
        int index = block.find(key);
        return index < 0 ? null : block.value(index);
    }

    /** Returns where the cache stops knowing the rows, or null if it has them all. */
    @Nullable
    byte[] firstGap(Group group, Range range) {
        byte[] at = range.from();
        int count = 0;
        for (Block block = inCell(group, at); block != null; block = group.blocks.get(at)) {
            block.referenced = true;
            // The first block may have rows of other cells.
            count += at == range.from() ? 0 : block.count();
            if (range.end() == null || count >= range.rows() || RowKeys.compare(block.hi, range.end()) >= 0) {
                return null;
            }
            at = block.hi;
        }
        return at;
    }

    /** A null value deletes. */
    void put(Group group, byte[] key, @Nullable byte[] value) {
        Block block = inCell(group, key);
        boolean blind = block == null;
        if (block == null) {
            block = blocks.addKey(group, key, List.of(), store.isNear(group.id, key, null));
        }
        blocks.put(block, block.find(key), key, value, blind);
    }

    /** Adds elements at the end of a list. */
    void append(Group group, byte[] cell, byte[] elements) {
        byte[] key = ByteBuffer.allocate(cell.length + Long.BYTES).put(cell).putLong(sequence++).array();
        Block block = inCell(group, key);
        if (block == null) { // no stored segment has so high a number
            blocks.cover(group, key, RowKeys.prefixEnd(cell), List.of());
            block = requireNonNull(group.covering(key));
        }
        int index = block.find(key);
        int last = -index - 2;
        if (last >= 0 && block.isSmallAndDirty(last, SEGMENT_BYTES) && block.compare(last, cell) > 0) {
            byte[] joined = Lists.join(List.of(requireNonNull(block.value(last)), elements));
            blocks.put(block, last, block.key(last), joined, false);
        } else {
            blocks.put(block, index, key, elements, false);
        }
    }

    /**
     * Adds the rows of [from, end) to out, as far as they are cached, until it has maxRows. Returns where to go on, or null at the end.
     *
     * @param oneCell the range lies in one cell; other scans do not keep blocks in the cache
     * @param loadRows how many rows to read if nothing is known at from
     */
    @Nullable
    byte[] scan(Group group, byte[] from, byte[] end, boolean oneCell, int maxRows, int loadRows, List<Row> out) throws Miss {
        Block block = oneCell ? inCell(group, from) : group.covering(from);
        if (block == null) {
            throw new Miss(group, from, end, loadRows);
        }
        int index = block.find(from);
        index = index < 0 ? -index - 1 : index;
        for (int bytes = 0; ; index = 0) {
            for (; index < block.count(); index++) {
                if (block.compare(index, end) >= 0) {
                    return null;
                }
                if (block.isDeleted(index)) {
                    continue;
                }
                if (out.size() >= maxRows) {
                    return block.key(index);
                }
                out.add(new Row(block.key(index), block.value(index)));
            }
            if (RowKeys.compare(block.hi, end) >= 0) {
                return null;
            }
            byte[] next = block.hi;
            bytes += block.liveBytes();
            block = group.blocks.get(next);
            if (block == null || out.size() >= maxRows || bytes > 64 * Block.MAX_BYTES) {
                return next;
            }
            block.referenced |= oneCell;
        }
    }
}
