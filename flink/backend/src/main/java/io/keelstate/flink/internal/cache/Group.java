package io.keelstate.flink.internal.cache;

import java.util.ArrayList;
import java.util.List;
import javax.annotation.Nullable;

/** What the cache knows of one Flink key group. */
final class Group {
    final int id;
    final BlockIndex blocks = new BlockIndex();
    List<Block> dirty = new ArrayList<>(0);
    long dirtyBytes;
    /** The newest write-back among the evicted blocks. */
    long evictedWrite;

    /** Null if nothing is known of the rows outside the cache. */
    @Nullable
    CellFilter filter;
    /** The filter holds for the keys below it. */
    byte[] surveyed = RowKeys.FIRST;
    /** The rows that the last survey has read, and the reads since then that found nothing. */
    long surveyedRows;
    long vainReads;
    boolean surveying;
    /** A miss is reading its neighbours. */
    boolean prefetching;

    /** A read is often followed by a write of the same key. */
    @Nullable
    private Block recent;

    Group(int id) {
        this.id = id;
    }

    /** The block whose range has the key, or null. */
    @Nullable
    Block covering(byte[] key) {
        Block block = recent;
        if (block == null || RowKeys.compare(key, block.lo) < 0 || RowKeys.compare(key, block.hi) >= 0) {
            block = blocks.floor(key);
            if (block == null || RowKeys.compare(key, block.hi) >= 0) {
                return null;
            }
            if (block.uses < Byte.MAX_VALUE) {
                block.uses++;
            }
            recent = block;
        }
        return block;
    }

    void add(Block block) {
        blocks.add(block);
        recent = block;
    }

    void remove(Block block) {
        blocks.remove(block);
        recent = recent == block ? null : recent;
    }

    /** Whether all rows of the cell, if it has any, are in the cache. */
    boolean storesNothingElseOf(byte[] cell) {
        return filter != null && !filter.mayContain(CellFilter.hash(cell, 0, cell.length))
                && (isSurveyed() || RowKeys.compare(RowKeys.prefixEnd(cell), surveyed) <= 0);
    }

    boolean isSurveyed() {
        return RowKeys.compare(surveyed, RowKeys.END) >= 0;
    }
}
