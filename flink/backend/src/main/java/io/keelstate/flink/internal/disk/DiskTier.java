package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowSource;
import io.keelstate.flink.internal.cache.RowStore;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Consumer;
import java.util.function.LongSupplier;
import javax.annotation.Nullable;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;

/** The cluster's rows, read from the task's disk where that has them. It writes to both. */
public final class DiskTier implements RowStore {
    /**
     * What a tier works with.
     *
     * @param pages reads the same rows as the cluster, but gives way to other calls
     * @param slotBytes the size of all copies of the slot
     * @param thread runs one task at a time, in order
     */
    record Parts(RowStore cluster, RowSource pages, KeyGroupRange groups, Disk.Opener disks, AtomicLong slotBytes,
            Pace pace, Executor thread, LongSupplier nanos, Consumer<Unusable> warnings) {}

    final Keeper keeper;
    private final RowStore cluster;
    private final int groups;
    private final LongAdder hits = new LongAdder();
    private final LongAdder remoteReads = new LongAdder();

    // The cache's lock guards these two.
    private boolean started;
    /** Completes when the cluster has all write-backs so far. */
    private CompletableFuture<Void> stored = CompletableFuture.completedFuture(null);

    DiskTier(Parts parts) {
        cluster = parts.cluster;
        groups = parts.groups.getNumberOfKeyGroups();
        keeper = new Keeper(parts);
    }

    /** It touches the disk only after {@link #outgrown}. Whoever ends the thread must also close the tier. */
    public static DiskTier of(RowStore cluster, RowSource pages, DiskSettings settings,
            KeyedStateBackendParameters<?> task, ScheduledExecutorService thread) {
        Warnings warnings = new Warnings(task.getEnv().getJobInfo());
        SlotDisks disks = new SlotDisks(settings, task.getEnv(), task.getManagedMemoryFraction(), warnings);
        DiskTier tier = new DiskTier(new Parts(cluster, pages, task.getKeyGroupRange(), disks, disks.slotBytes(),
                Pace.PROCESS, thread, System::nanoTime, warnings));
        thread.scheduleWithFixedDelay(tier.keeper::tick, 1, 1, TimeUnit.SECONDS);
        return tier;
    }

    static long bytesOf(List<Row> rows) {
        long bytes = 0;
        for (Row row : rows) {
            bytes += row.key().length + (row.value() == null ? 0 : row.value().length);
        }
        return bytes;
    }

    @Override
    public boolean isUnused(int group) {
        return cluster.isUnused(group);
    }

    @Override
    public boolean outgrown(int pageBytes) {
        if (!started && keeper.status != Status.SWITCHED_OFF) {
            started = true;
            stored.thenRun(() -> keeper.start(pageBytes));
        }
        return keepsCopy();
    }

    @Override
    public boolean keepsCopy() {
        return started && (keeper.copy != null || keeper.status == Status.NOT_NEEDED);
    }

    @Override
    public boolean isNear(int group, byte[] from, @Nullable byte[] end) {
        Copy copy = keeper.copy;
        return copy != null && copy.has(group, from, end);
    }

    @Override
    public CompletableFuture<List<byte[]>> get(int group, List<byte[]> keys) {
        Copy copy = keeper.copy;
        try {
            List<byte[]> values = copy == null ? null : copy.get(group, keys);
            if (values != null) {
                hits.add(keys.size());
                return CompletableFuture.completedFuture(values);
            }
        } catch (IOException failure) {
            keeper.broken(copy, failure);
        }
        remoteReads.add(keys.size());
        return cluster.get(group, keys);
    }

    @Override
    public CompletableFuture<Page> page(int group, byte[] from, byte[] end, int maxRows, int maxBytes,
            boolean keysOnly) {
        Copy copy = keeper.copy;
        try {
            Page page = copy == null ? null : copy.page(group, from, end, maxRows, maxBytes, keysOnly);
            if (page != null) {
                hits.increment();
                return CompletableFuture.completedFuture(page);
            }
        } catch (IOException failure) {
            keeper.broken(copy, failure);
        }
        remoteReads.increment();
        return cluster.page(group, from, end, maxRows, maxBytes, keysOnly);
    }

    @Override
    public CompletableFuture<Void> write(Map<Integer, List<Row>> rows) {
        CompletableFuture<Void> sent = cluster.write(rows);
        stored = CompletableFuture.allOf(stored, sent);
        if (!started) {
            return sent;
        }
        WriteBack writeBack = new WriteBack(rows, stored);
        sent.exceptionally(failure -> {
            writeBack.done.completeExceptionally(failure);
            return null;
        });
        keeper.write(writeBack);
        return writeBack.done;
    }

    private long wholeGroups() {
        Copy copy = keeper.copy;
        return copy == null ? 0 : copy.parts.stream().filter(Copy.Part::isWhole).count();
    }

    public void register(MetricGroup metrics) {
        metrics.gauge("diskStatus", () -> keeper.status.code);
        metrics.gauge("diskBytes", keeper.space::own);
        metrics.gauge("diskLimitBytes", keeper.space::limit);
        metrics.gauge("diskFilled", () -> (double) wholeGroups() / groups);
        metrics.gauge("diskHits", hits::sum);
        metrics.gauge("remoteReads", remoteReads::sum);
    }

    /** Any thread may call it, and more than once. It deletes the copy. */
    public void close() {
        keeper.close();
    }
}
