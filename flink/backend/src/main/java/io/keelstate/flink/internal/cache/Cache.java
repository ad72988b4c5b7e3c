package io.keelstate.flink.internal.cache;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.LongFunction;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.metrics.MetricGroup;

/** Runs operations on the cached rows: it reads what they miss, writes back what they change, and evicts. */
public final class Cache {
    private static final int PREFETCH_ROWS = 256;
    private static final int COPY_PAGE_BYTES = 2 << 20;

    final RowStore store;
    final CachedRows rows;
    final Executor upkeep;
    private final WriteBacks writeBacks = new WriteBacks(System::nanoTime);
    private final MemoryPool.Share memory;
    @GuardedBy("this")
    private final WriteBuffer buffer;
    @GuardedBy("this")
    private final Surveyor surveyor = new Surveyor(this);

    // Written under the lock. Metrics may read them late.
    private long accesses;
    private long misses;
    private long rowsWritten;
    private long bytesWritten;

    /**
     * @param sequence above the number of every stored list segment
     * @param upkeep runs what follows an asynchronous read
     */
    public Cache(RowStore store, int firstGroup, int groups, long sequence, MemoryPool pool, WriteBuffer buffer,
            Executor upkeep) {
        this.store = store;
        this.upkeep = upkeep;
        this.buffer = buffer;
        rows = new CachedRows(store, firstGroup, groups, sequence);
        memory = pool.join();
    }

    /** Runs an operation and waits for its reads. */
    @Nullable
    public <T> T run(Op<T> op) {
        for (Miss miss = advance(op, null, null); miss != null; ) {
            miss = advance(op, miss, StoreException.await(read(miss)));
        }
        return op.result;
    }

    /** Runs an operation that always has a result. */
    public Page page(Op<Page> op) {
        return requireNonNull(run(op));
    }

    /** Whether reading the rows would need no round trip. */
    public synchronized boolean holds(Range range) {
        return store.isNear(range.group(), range.from(), range.end())
                || rows.firstGap(rows.group(range.group()), range) == null;
    }

    /** Reads rows into the cache without waiting. They may be evicted again at any time. */
    public CompletableFuture<Void> load(List<Range> ranges) {
        List<Call<?>> calls = ranges.stream().<Call<?>>map(range -> new Call<>(Op.load(range))).toList();
        start(calls);
        return CompletableFuture.allOf(calls.stream().map(Call::done).toArray(CompletableFuture<?>[]::new));
    }

    /** An operation and its result, which arrives on the caller's thread or the upkeep thread. */
    record Call<T>(Op<T> op, CompletableFuture<T> done) {
        Call(Op<T> op) {
            this(op, new CompletableFuture<>());
        }
    }

    /** Runs operations without waiting for reads. The keys that they miss share one read per key group. */
    void start(List<Call<?>> calls) {
        Map<Group, List<Waiting>> points = new HashMap<>();
        for (Call<?> call : calls) {
            Miss miss = resume(call, null, null);
            if (miss != null && miss.end == null) {
                points.computeIfAbsent(miss.group, g -> new ArrayList<>()).add(new Waiting(call, miss));
            } else {
                follow(call, miss);
            }
        }
        points.forEach(this::readKeys);
    }

    public <T> CompletableFuture<T> start(Op<T> op) {
        Call<T> call = new Call<>(op);
        start(List.of(call));
        return call.done;
    }

    private record Waiting(Call<?> call, Miss miss) {}

    private void readKeys(Group group, List<Waiting> waiting) {
        store.get(group.id, waiting.stream().map(w -> w.miss.from).toList()).whenCompleteAsync((values, error) -> {
            for (int i = 0; i < waiting.size(); i++) {
                Waiting w = waiting.get(i);
                arrived(w.call, w.miss, error == null ? pageOf(w.miss, values.get(i)) : null, error);
            }
        }, upkeep);
    }

    private void follow(Call<?> call, @Nullable Miss miss) {
        if (miss != null) {
            read(miss).whenCompleteAsync((page, error) -> arrived(call, miss, page, error), upkeep);
        }
    }

    private void arrived(Call<?> call, Miss miss, @Nullable Page page, @Nullable Throwable error) {
        if (error != null) {
            call.done.completeExceptionally(StoreException.of(error));
        } else {
            follow(call, resume(call, miss, page));
        }
    }

    @Nullable
    private <T> Miss resume(Call<T> call, @Nullable Miss answered, @Nullable Page page) {
        try {
            Miss miss = advance(call.op, answered, page);
            if (miss != null) {
                return miss;
            }
        } catch (RuntimeException | Error e) { // on the upkeep thread, nobody else would hear of it
            call.done.completeExceptionally(e);
            return null;
        }
        call.done.complete(call.op.result);
        return null;
    }

    /** Takes in what was read and goes on at once, before it can be evicted. Returns null when the operation is done. */
    @Nullable
    private synchronized Miss advance(Op<?> op, @Nullable Miss answered, @Nullable Page page) {
        writeBacks.check();
        Group group = rows.group(op.group);
        if (answered == null) {
            accesses++;
        } else {
            group.prefetching &= !answered.ahead;
            if (install(answered, requireNonNull(page)) && page.rows().isEmpty()) {
                surveyor.readInVain(group);
            }
        }
        try {
            for (boolean done = false; !done; makeRoom()) {
                done = op.advance(rows, group);
            }
            return null;
        } catch (Miss miss) {
            misses++;
            Miss wanted = miss.end == null && mayPrefetch(group) ? prefetch(miss) : miss;
            wanted.acknowledged = acknowledged();
            return wanted;
        }
    }

    /** With room to spare, one round trip brings a key's neighbours too, unless somebody else is fetching them. */
    @GuardedBy("this")
    private boolean mayPrefetch(Group group) {
        return rows.blocks.bytes < memory.limit() / 2 && !group.prefetching && !group.surveying && !store.keepsCopy();
    }

    /** It ends where the cache knows the rows again. */
    private static Miss prefetch(Miss miss) {
        Miss ahead = new Miss(miss.group, miss.from, miss.group.blocks.nextStart(miss.from), PREFETCH_ROWS);
        ahead.ahead = true;
        miss.group.prefetching = true;
        return ahead;
    }

    private CompletableFuture<Page> read(Miss miss) {
        if (miss.end == null) {
            return store.get(miss.group.id, List.of(miss.from)).thenApply(values -> pageOf(miss, values.get(0)));
        }
        return store.page(miss.group.id, miss.from, miss.end, miss.maxRows, pageBytes(256 * miss.maxRows), false);
    }

    int pageBytes(int wanted) {
        return (int) Math.max(1, Math.min(wanted, memory.limit() / 32));
    }

    private static Page pageOf(Miss miss, @Nullable byte[] value) {
        return new Page(value == null ? List.of() : List.of(new Row(miss.from, value)), RowKeys.after(miss.from));
    }

    /** Returns false if the page may be out of date. */
    @GuardedBy("this")
    boolean install(Miss miss, Page page) {
        if (miss.group.evictedWrite > miss.acknowledged) {
            return false;
        }
        if (miss.end != null || !store.isNear(miss.group.id, miss.from, null)) {
            rows.blocks.cover(miss.group, miss.from, Objects.requireNonNullElse(page.next(), miss.end), page.rows());
        } else if (miss.group.covering(miss.from) == null) {
            rows.blocks.addKey(miss.group, miss.from, page.rows(), true);
        }
        return true;
    }

    long acknowledged() {
        return writeBacks.acknowledged();
    }

    long limit() {
        return memory.limit();
    }

    long maxFilterBytes() {
        return memory.limit() / 4 / rows.groups.length;
    }

    long used() {
        return rows.blocks.bytes + writeBacks.bytes();
    }

    /** Includes the room for the next write-back, which a checkpoint starts without waiting. */
    @GuardedBy("this")
    private long needed() {
        return used() + rows.blocks.dirtyRowBytes;
    }

    /** Brings the cache within its limit, waiting for write-backs if it must. */
    @GuardedBy("this")
    void makeRoom() {
        Blocks blocks = rows.blocks;
        long limit = memory.limit();
        long least = buffer.least(limit, writeBacks.budget());
        // Dirty blocks cannot be evicted, so a cache that is nearly full starts writing them early.
        while (blocks.dirtyRowBytes > least && blocks.dirtyRowBytes > buffer.now(limit, writeBacks.budget())
                || blocks.dirtyBlockBytes > limit / 2 && needed() > limit - limit / 8) {
            // One write-back waits behind the one that the store is working on.
            while (writeBacks.bytes() > least / 3 && writeBacks.awaitBeyond(acknowledged())) {
                writeBacks.check();
            }
            flush(Math.max(1, least / WriteBacks.PORTIONS));
        }
        while (needed() > limit) {
            outgrown();
            long acknowledged = acknowledged();
            if (!blocks.evict(acknowledged, maxFilterBytes())) {
                flush(Long.MAX_VALUE);
                if (!writeBacks.awaitBeyond(acknowledged)) {
                    return; // only filters are left
                }
            }
        }
    }

    /** Returns whether the store keeps a copy near the task from now on. */
    boolean outgrown() {
        return store.outgrown(pageBytes(COPY_PAGE_BYTES));
    }

    @GuardedBy("this")
    private void flush(long wanted) {
        long before = rows.blocks.dirtyRowBytes;
        if (before > 0) {
            Map<Integer, List<Row>> dirty = rows.blocks.flush(writeBacks.nextNumber(), wanted);
            long size = before - rows.blocks.dirtyRowBytes;
            int count = dirty.values().stream().mapToInt(List::size).sum();
            rowsWritten += count;
            bytesWritten += size - (long) count * Block.FLIGHT_OVERHEAD;
            writeBacks.add(size, store.write(dirty));
        }
    }

    /**
     * Hands all changes to the store without waiting, and calls cut before any further one. Its argument is above the
     * number of every list segment.
     */
    public synchronized <T> T flushAnd(LongFunction<T> cut) {
        writeBacks.check();
        flush(Long.MAX_VALUE);
        buffer.checkpoint();
        return cut.apply(rows.sequence);
    }

    /** Reads stored rows in the background until the cache is mostly full. */
    public synchronized void warmUp() {
        surveyor.warmUp();
    }

    /** Adjusts the cache's share of the slot's memory. Call it several times a second. */
    public synchronized void rebalance() {
        memory.report(needed());
        makeRoom();
    }

    /** Fails every waiting and later operation. It takes no lock that they hold. */
    public void close() {
        writeBacks.fail(new StoreException("The Keelstate state backend is closed."));
        memory.leave();
    }

    public void register(MetricGroup metrics) {
        metrics.gauge("cacheBytes", this::used);
        metrics.gauge("cacheLimitBytes", this::limit);
        metrics.gauge("dirtyBytes", () -> rows.blocks.dirtyRowBytes);
        metrics.gauge("inFlightBytes", writeBacks::bytes);
        metrics.gauge("accesses", () -> accesses);
        metrics.gauge("misses", () -> misses);
        metrics.gauge("rowsWritten", () -> rowsWritten);
        metrics.gauge("bytesWritten", () -> bytesWritten);
    }
}
