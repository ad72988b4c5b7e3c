package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowStore;
import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import org.apache.flink.runtime.state.KeyGroupRange;

/** A tier whose thread, clock, disks and cluster the test moves step by step. */
final class Simulation implements RowStore, Disk.Opener {
    static final int FIRST = 3;
    static final int GROUPS = 6;

    /** What the cluster has. */
    final MemoryDisk cluster = new MemoryDisk();
    /** The writes that the cluster has yet to apply, in order within each key group. */
    final List<Queue<Runnable>> writes = new ArrayList<>();
    /** Each read takes two steps: it looks at the rows, and it answers. */
    final List<Runnable> reads = new ArrayList<>();
    final Queue<Runnable> thread = new ArrayDeque<>();
    final List<MemoryDisk> disks = new ArrayList<>();
    final List<Status> warnings = new ArrayList<>();
    /** The key groups of the pages that were asked of the cluster. */
    final List<Integer> pages = new ArrayList<>();
    final DiskTier tier;
    long nanos;
    long limit = Long.MAX_VALUE;
    boolean readsFail;
    private final Set<Integer> used = new HashSet<>();

    Simulation(Pace pace) {
        for (int i = 0; i < GROUPS; i++) {
            writes.add(new ArrayDeque<>());
        }
        tier = new DiskTier(new DiskTier.Parts(this, this, KeyGroupRange.of(FIRST, FIRST + GROUPS - 1), this,
                new AtomicLong(), pace, thread::add, () -> nanos, why -> warnings.add(why.status)));
    }

    MemoryDisk disk() {
        return disks.get(disks.size() - 1);
    }

    void runThread() {
        while (!thread.isEmpty()) {
            thread.remove().run();
        }
    }

    void applyWrites() {
        for (Queue<Runnable> ofGroup : writes) {
            while (!ofGroup.isEmpty()) {
                ofGroup.remove().run();
            }
        }
        runThread();
    }

    void settle() {
        for (applyWrites(); !reads.isEmpty(); runThread()) {
            reads.remove(0).run();
        }
    }

    void pass(long seconds) {
        nanos += seconds * 1_000_000_000;
        tier.keeper.tick();
    }

    private <T> CompletableFuture<T> read(Supplier<T> look) {
        CompletableFuture<T> answer = new CompletableFuture<>();
        reads.add(() -> {
            T seen = look.get();
            reads.add(readsFail ? () -> answer.completeExceptionally(new IllegalStateException("unavailable"))
                    : () -> answer.complete(seen));
        });
        return answer;
    }

    @Override
    public CompletableFuture<List<byte[]>> get(int group, List<byte[]> keys) {
        return read(() -> keys.stream().map(cluster.rows(group)::get).toList());
    }

    @Override
    public CompletableFuture<Page> page(int group, byte[] from, byte[] end, int maxRows, int maxBytes,
            boolean keysOnly) {
        pages.add(group);
        return read(() -> cluster.page(group, from, end, maxRows, maxBytes));
    }

    @Override
    public boolean isUnused(int group) {
        return !used.contains(group);
    }

    @Override
    public CompletableFuture<Void> write(Map<Integer, List<Row>> rows) {
        List<CompletableFuture<Void>> parts = new ArrayList<>();
        rows.forEach((group, changes) -> {
            used.add(group);
            CompletableFuture<Void> part = new CompletableFuture<>();
            parts.add(part);
            writes.get(group - FIRST).add(() -> {
                cluster.apply(group, changes);
                part.complete(null);
            });
        });
        return CompletableFuture.allOf(parts.toArray(CompletableFuture<?>[]::new));
    }

    @Override
    public void check() {}

    @Override
    public void tidy() {}

    @Override
    public long limit(long usedBytes) {
        return limit;
    }

    @Override
    public Disk open() {
        disks.add(new MemoryDisk());
        return disk();
    }

    @Override
    public Unusable full(long bytes) {
        return new Unusable(Status.FULL, "full", null);
    }

    @Override
    public Unusable explain(Throwable failure) {
        return new Unusable(failure instanceof IOException ? Status.DAMAGED : Status.NO_LIBRARY, "", failure);
    }
}
