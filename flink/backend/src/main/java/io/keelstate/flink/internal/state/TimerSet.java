package io.keelstate.flink.internal.state;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cache.StoreException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;
import org.apache.flink.runtime.state.InternalPriorityQueue;
import org.apache.flink.runtime.state.KeyExtractorFunction;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyGroupedInternalPriorityQueue;
import org.apache.flink.runtime.state.PriorityComparator;
import org.apache.flink.runtime.state.heap.AbstractHeapPriorityQueueElement;
import org.apache.flink.runtime.state.heap.KeyGroupPartitionedPriorityQueue;
import org.apache.flink.util.CloseableIterator;

/** The timers of one key group, in the order of their bytes. Flink serializes timers so that this is the order of their times. */
public final class TimerSet<T> extends AbstractHeapPriorityQueueElement implements InternalPriorityQueue<T> {
    private static final byte[] NOTHING = {};

    private final Cache cache;
    private final int group;
    private final Codec<T> codec;
    private final byte[] cell;
    private final byte[] end;

    /** No timer is below it. Looking from here skips the deletions of those that have fired. */
    private byte[] floor;
    private boolean headKnown;
    /** Null if there is no timer. */
    @Nullable
    private byte[] headKey;
    @Nullable
    private T head;

    public TimerSet(Cache cache, Table table, int group, Codec<T> codec) {
        this.cache = cache;
        this.group = group;
        this.codec = codec;
        cell = table.key(NOTHING, 0, 0);
        end = RowKeys.prefixEnd(cell);
        floor = cell;
    }

    /** The timers of all key groups. Their heads are read together. */
    public static <T> KeyGroupedInternalPriorityQueue<T> queue(Cache cache, Tables.Registered<?, T> timers, KeyGroupRange range,
            int maxParallelism, KeyExtractorFunction<T> keys, PriorityComparator<T> order) {
        Codec<T> codec = new Codec<>(timers.values());
        List<TimerSet<T>> sets = new ArrayList<>();
        range.forEach(group -> sets.add(new TimerSet<>(cache, timers.table(), group, codec)));
        CompletableFuture<?>[] heads = sets.stream().map(TimerSet::readHead).toArray(CompletableFuture<?>[]::new);
        StoreException.await(CompletableFuture.allOf(heads));
        return new KeyGroupPartitionedPriorityQueue<T, TimerSet<T>>(keys, order,
                (group, groups, sameKeys, sameOrder) -> sets.get(group - range.getStartKeyGroup()), range, maxParallelism);
    }

    private CompletableFuture<Void> readHead() {
        return cache.start(Op.pageOfCell(group, floor, end, 1)).thenAccept(page -> foundHead(page.rows()));
    }

    private void foundHead(List<Row> rows) {
        setHead(rows.isEmpty() ? null : rows.get(0).key());
    }

    private void setHead(@Nullable byte[] key) {
        headKnown = true;
        headKey = key;
        head = null;
        floor = key == null ? floor : key;
    }

    @Nullable
    private byte[] headKey() {
        if (!headKnown) {
            foundHead(cache.page(Op.pageOfCell(group, floor, end, 1)).rows());
        }
        return headKey;
    }

    private byte[] keyOf(T timer) {
        return codec.writeAfter(cell, timer);
    }

    @Override
    @Nullable
    public T peek() {
        if (headKey() != null && head == null) {
            head = codec.read(headKey, cell.length);
        }
        return head;
    }

    @Override
    @Nullable
    public T poll() {
        T first = peek();
        if (first != null) {
            delete(requireNonNull(headKey));
        }
        return first;
    }

    @Override
    public boolean add(T timer) {
        byte[] key = keyOf(timer);
        int order = headKey() == null ? -1 : RowKeys.compare(key, requireNonNull(headKey));
        if (order != 0) {
            cache.run(Op.put(group, key, NOTHING));
        }
        if (order < 0) {
            setHead(key);
        }
        return order < 0;
    }

    @Override
    public boolean remove(T timer) {
        return headKey() != null && delete(keyOf(timer));
    }

    /** Returns whether it was the head. */
    private boolean delete(byte[] key) {
        cache.run(Op.put(group, key, null));
        headKnown = !Arrays.equals(key, headKey);
        return !headKnown;
    }

    @Override
    public void addAll(Collection<? extends T> timers) {
        if (timers != null) {
            timers.forEach(this::add);
        }
    }

    @Override
    public boolean isEmpty() {
        return headKey() == null;
    }

    /** It reads all timers. Flink calls it only in tests. */
    @Override
    public int size() {
        return (int) rows().stream().count();
    }

    @Override
    public CloseableIterator<T> iterator() {
        return CloseableIterator.adapterForIterator(rows().stream().map(row -> codec.read(row.key(), cell.length)).iterator());
    }

    private RowIterator rows() {
        return new RowIterator(floor, from -> cache.page(Op.pageOfCell(group, from, end, RowIterator.PAGE_ROWS)));
    }
}
