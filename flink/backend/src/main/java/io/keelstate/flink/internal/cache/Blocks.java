package io.keelstate.flink.internal.cache;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Row;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import javax.annotation.Nullable;

/** The blocks of all key groups: their bounds, their memory, and which one to evict. */
final class Blocks {
    private final Eviction eviction = new Eviction();
    private final Set<Group> dirtyGroups = new HashSet<>();

    /** The memory of blocks and filters. */
    long bytes;
    long dirtyRowBytes;
    long dirtyBlockBytes;

    Block add(Block block) {
        block.group.add(block);
        eviction.add(block);
        charge(block, block.footprint(), block.dirtyBytes);
        return block;
    }

    /**
     * Adds a block for one key that no block covers.
     *
     * @param stored its row, if the store has one and it was read
     * @param near reading it again would be cheap
     */
    Block addKey(Group group, byte[] key, List<Row> stored, boolean near) {
        Block block = new Block(group, key, RowKeys.after(key), stored);
        block.onTrial = near;
        return add(block);
    }

    private void remove(Block block) {
        block.group.remove(block);
        eviction.remove(block);
        charge(block, 0, 0);
    }

    private void charge(Block block, int footprint, int dirtyBytes) {
        List<Block> dirty = block.group.dirty;
        if (dirtyBytes > 0 && block.chargedDirty == 0) {
            block.dirtyIndex = dirty.size();
            dirty.add(block);
            if (block.dirtyIndex == 0) {
                dirtyGroups.add(block.group);
            }
        } else if (dirtyBytes == 0 && block.chargedDirty > 0 && !dirty.isEmpty()) { // a flush takes the whole list
            Block last = dirty.get(dirty.size() - 1);
            dirty.set(block.dirtyIndex, last);
            last.dirtyIndex = block.dirtyIndex;
            dirty.remove(dirty.size() - 1);
        }
        block.group.dirtyBytes += dirtyBytes - block.chargedDirty;
        bytes += footprint - block.charged;
        dirtyRowBytes += dirtyBytes - block.chargedDirty;
        dirtyBlockBytes += (dirtyBytes > 0 ? footprint : 0) - (block.chargedDirty > 0 ? block.charged : 0);
        block.charged = footprint;
        block.chargedDirty = dirtyBytes;
    }

    private void recharge(Block block) {
        charge(block, block.footprint(), block.dirtyBytes);
    }

    /** Writes a row as {@link Block#put} does, and keeps the block's size within bounds. */
    void put(Block block, int index, byte[] key, @Nullable byte[] value, boolean blind) {
        boolean appended = -index - 1 == block.count();
        block.put(index, key, value, blind);
        if (block.liveBytes() > Block.MAX_BYTES && block.count() > 1) {
            // Ascending keys leave full blocks behind.
            add(block.split(appended ? block.count() - 1 : block.count() / 2));
        } else if (value == null) {
            block.trim();
        }
        recharge(block);
        if (block.count() == 0) {
            coalesce(block);
        }
    }

    /** Joins a block with its neighbours where they touch and are small. */
    private void coalesce(Block block) {
        Block upper = block.group.blocks.get(block.hi);
        if (upper != null) {
            join(block, upper);
        }
        Block lower = block.group.blocks.before(block);
        if (lower != null && RowKeys.compare(lower.hi, block.lo) == 0) {
            join(lower, block);
        }
    }

    private void join(Block lower, Block upper) {
        if (lower.liveBytes() + upper.liveBytes() <= Block.MAX_BYTES * 3 / 4) {
            if (!upper.onTrial) {
                eviction.keep(lower);
            }
            remove(upper);
            lower.absorb(upper);
            recharge(lower);
        }
    }

    /** Fills the gaps between the blocks in [from, end) with the rows that the store has there. */
    void cover(Group group, byte[] from, byte[] end, List<Row> rows) {
        List<byte[]> added = new ArrayList<>(1);
        int next = 0;
        for (byte[] at = from; RowKeys.compare(at, end) < 0; ) {
            Block block = group.covering(at);
            if (block == null) {
                while (next < rows.size() && RowKeys.compare(rows.get(next).key(), at) < 0) {
                    next++;
                }
                byte[] higher = group.blocks.nextStart(at);
                block = add(blockOf(group, at, RowKeys.compare(higher, end) < 0 ? higher : end, rows, next));
                added.add(at);
            }
            at = block.hi;
        }
        for (byte[] lo : added) {
            coalesce(requireNonNull(group.covering(lo)));
        }
    }

    /** Makes a block that starts at lo and ends at hi, or earlier if the rows are too many. */
    private static Block blockOf(Group group, byte[] lo, byte[] hi, List<Row> rows, int first) {
        int last = first;
        for (int size = 0; last < rows.size() && RowKeys.compare(rows.get(last).key(), hi) < 0; last++) {
            size += Block.sizeOf(rows.get(last));
            if (size > Block.MAX_BYTES * 3 / 4 && last > first) {
                return new Block(group, lo, rows.get(last).key(), rows.subList(first, last));
            }
        }
        return new Block(group, lo, hi, rows.subList(first, last));
    }

    /**
     * Takes dirty rows for the write-back with the given number: those of the key groups that have most, until it has
     * so many bytes. The others go on gathering changes.
     */
    Map<Integer, List<Row>> flush(long number, long wanted) {
        List<Group> groups = new ArrayList<>(dirtyGroups);
        groups.sort(Comparator.comparingLong(group -> -group.dirtyBytes));
        Map<Integer, List<Row>> rows = new TreeMap<>();
        long before = dirtyRowBytes;
        for (int i = 0; i < groups.size() && before - dirtyRowBytes < wanted; i++) {
            dirtyGroups.remove(groups.get(i));
            if (groups.get(i).dirtyBytes > 0) {
                rows.put(groups.get(i).id, flush(number, groups.get(i)));
            }
        }
        return rows;
    }

    private List<Row> flush(long number, Group group) {
        List<Block> ofGroup = group.dirty;
        group.dirty = new ArrayList<>(0);
        ofGroup.sort((a, b) -> RowKeys.compare(a.lo, b.lo));
        List<Row> rows = new ArrayList<>(ofGroup.size());
        for (Block block : ofGroup) {
            block.flush(number, rows);
            recharge(block);
        }
        for (Block block : ofGroup) {
            if (block.liveBytes() < Block.MAX_BYTES / 8 && !block.onTrial && block.charged > 0) { // not joined yet
                coalesce(block);
            }
        }
        return rows;
    }

    /** Evicts one block whose writes are acknowledged. Returns false if there is none. */
    boolean evict(long acknowledged, long maxFilterBytes) {
        Block block = eviction.choose(acknowledged);
        if (block == null) {
            return false;
        }
        remove(block);
        block.group.evictedWrite = Math.max(block.group.evictedWrite, block.written);
        for (int i = 0; i < block.count() && block.group.filter != null; i++) {
            remember(block.group, block.cellHash(i), maxFilterBytes);
        }
        return true;
    }

    /** Notes a cell that has rows outside the cache. A filter that is full is given up. */
    void remember(Group group, long cellHash, long maxFilterBytes) {
        long before = requireNonNull(group.filter).bytes();
        if (group.filter.add(cellHash, maxFilterBytes)) {
            bytes += group.filter.bytes() - before;
        } else {
            dropFilter(group);
        }
    }

    void dropFilter(Group group) {
        bytes -= group.filter == null ? 0 : group.filter.bytes();
        group.filter = null;
        group.surveyed = RowKeys.FIRST;
        group.vainReads = 0;
    }
}
