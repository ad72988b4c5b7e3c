package io.keelstate.flink.internal.cache;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import javax.annotation.Nullable;

/**
 * The blocks of a key group, by their lower bounds. It is a B-tree of two levels. A large cache misses the processor's
 * at each pointer that it follows, so a leaf compares numbers and seldom looks at a key.
 */
final class BlockIndex {
    private static final int LEAF_BLOCKS = 64;

    private final List<Leaf> leaves = new ArrayList<>(1);

    BlockIndex() {
        leaves.add(new Leaf(RowKeys.FIRST));
    }

    /** The blocks from its fence up to that of the next leaf. */
    private static final class Leaf {
        final byte[] fence;
        /** The bytes that all keys between the fences share. */
        int shared;
        Block[] blocks = new Block[1];
        /** The eight bytes of each block's bound that follow the shared ones. */
        long[] hints = new long[1];
        int count;

        Leaf(byte[] fence) {
            this.fence = fence;
        }

        long hintOf(byte[] key) {
            long hint = 0;
            for (int i = shared; i < shared + Long.BYTES; i++) {
                hint = hint << 8 | (i < key.length ? key[i] & 0xFF : 0);
            }
            return hint;
        }

        /** The number of blocks that start at the key or below. */
        int upTo(byte[] key) {
            long hint = hintOf(key);
            int low = 0;
            for (int high = count; low < high; ) {
                int middle = (low + high) >>> 1;
                int order = Long.compareUnsigned(hints[middle], hint);
                if (order < 0 || order == 0 && RowKeys.compare(blocks[middle].lo, key) <= 0) {
                    low = middle + 1;
                } else {
                    high = middle;
                }
            }
            return low;
        }

        void insert(int index, Block block) {
            if (count == blocks.length) {
                blocks = Arrays.copyOf(blocks, 2 * count);
                hints = Arrays.copyOf(hints, 2 * count);
            }
            System.arraycopy(blocks, index, blocks, index + 1, count - index);
            System.arraycopy(hints, index, hints, index + 1, count++ - index);
            blocks[index] = block;
            hints[index] = hintOf(block.lo);
        }

        void remove(int index) {
            System.arraycopy(blocks, index + 1, blocks, index, --count - index);
            System.arraycopy(hints, index + 1, hints, index, count - index);
            blocks[count] = null;
        }

        /** Moves the blocks from an index on to the end of another leaf. */
        void move(int from, Leaf to) {
            for (int i = from; i < count; i++) {
                to.insert(to.count, blocks[i]);
                blocks[i] = null;
            }
            count = from;
        }
    }

    private int leafOf(byte[] key) {
        int low = 0;
        for (int high = leaves.size() - 1; low < high; ) {
            int middle = (low + high + 1) >>> 1;
            if (RowKeys.compare(leaves.get(middle).fence, key) <= 0) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        return low;
    }

    /** The last block that starts at the key or below. */
    @Nullable
    Block floor(byte[] key) {
        int at = leafOf(key);
        return before(at, leaves.get(at).upTo(key));
    }

    /** The block before one that is in the index. */
    @Nullable
    Block before(Block block) {
        int at = leafOf(block.lo);
        return before(at, leaves.get(at).upTo(block.lo) - 1);
    }

    @Nullable
    private Block before(int leaf, int index) {
        int at = leaf;
        int count = index;
        while (count == 0 && at > 0) {
            count = leaves.get(--at).count;
        }
        return count == 0 ? null : leaves.get(at).blocks[count - 1];
    }

    /** The block that starts at the key. */
    @Nullable
    Block get(byte[] key) {
        Block floor = floor(key);
        return floor != null && Arrays.equals(floor.lo, key) ? floor : null;
    }

    /** Where the first block above the key starts, or the end of all keys. */
    byte[] nextStart(byte[] key) {
        int at = leafOf(key);
        int index = leaves.get(at).upTo(key);
        for (; index == leaves.get(at).count; index = 0) {
            if (++at == leaves.size()) {
                return RowKeys.END;
            }
        }
        return leaves.get(at).blocks[index].lo;
    }

    void add(Block block) {
        int at = leafOf(block.lo);
        Leaf leaf = leaves.get(at);
        leaf.insert(leaf.upTo(block.lo), block);
        if (leaf.count == LEAF_BLOCKS) {
            Leaf upper = new Leaf(leaf.blocks[LEAF_BLOCKS / 2].lo);
            leaf.move(LEAF_BLOCKS / 2, upper);
            leaves.add(at + 1, upper);
            fenced(at);
            fenced(at + 1);
        }
    }

    void remove(Block block) {
        int at = leafOf(block.lo);
        Leaf leaf = leaves.get(at);
        leaf.remove(leaf.upTo(block.lo) - 1);
        if (leaf.count < LEAF_BLOCKS / 4 && !joins(at)) {
            joins(at - 1);
        }
    }

    /** Joins a leaf with the next one if one of them is empty, or both are small. */
    private boolean joins(int at) {
        if (at < 0 || at + 1 == leaves.size()) {
            return false;
        }
        Leaf lower = leaves.get(at);
        Leaf upper = leaves.get(at + 1);
        if (lower.count > 0 && upper.count > 0 && lower.count + upper.count > LEAF_BLOCKS * 3 / 4) {
            return false;
        }
        leaves.remove(at + 1).move(0, lower);
        fenced(at);
        return true;
    }

    /** Renews the hints of a leaf whose upper fence has changed. */
    private void fenced(int at) {
        Leaf leaf = leaves.get(at);
        leaf.shared = at + 1 == leaves.size() ? 0 : Arrays.mismatch(leaf.fence, leaves.get(at + 1).fence);
        for (int i = 0; i < leaf.count; i++) {
            leaf.hints[i] = leaf.hintOf(leaf.blocks[i].lo);
        }
    }
}
