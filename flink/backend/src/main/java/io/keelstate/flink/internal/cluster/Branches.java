package io.keelstate.flink.internal.cluster;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Contents;
import io.keelstate.client.KeelException;
import io.keelstate.client.Mutation;
import io.keelstate.client.Page;
import io.keelstate.client.Partition;
import io.keelstate.client.Row;
import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.cache.RowSource;
import io.keelstate.flink.internal.cache.RowStore;
import io.keelstate.flink.internal.cache.StoreException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.LongAdder;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.IntFunction;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;

/**
 * The branches of one subtask, one per key group. A key group gets its partition with its first write. No method blocks, and
 * calls take effect in the cluster in their order.
 */
public final class Branches implements RowStore, AutoCloseable {
    /** Bounds one mutation, so that the cluster applies a write-back in short steps. */
    private static final int MUTATION_BYTES = 256 << 10;

    /** The branch of one key group. */
    private static final class Branch {
        private final Partition partition;
        private final Map<ByteBuffer, Integer> large;
        /** Reads wait for it, because they can overtake the call that opens the branch. */
        private final CompletableFuture<Contents> opened = new CompletableFuture<>();
        private long writes;

        Branch(Partition partition, Map<ByteBuffer, Integer> large) {
            this.partition = partition;
            this.large = new HashMap<>(large);
        }
    }

    /** A mark that is being made. Once it is stored, it is known exactly where it has long keys. */
    public record Pending(Marked marked, CompletableFuture<Marked> stored) {}

    /** A version that only this process can read, and that ends with it. */
    public record Frozen(RowSource rows, Runnable close) {}

    private final Connection connection;
    private final Application application;
    private final Placement placement;
    private final String label;
    private final String id = Labels.newId();
    @GuardedBy("this")
    private final SortedMap<Integer, Branch> branches = new TreeMap<>();
    @GuardedBy("this")
    private final BitSet withLongKeys = new BitSet();
    /** The client's own futures of the calls that it has not answered yet. */
    private final Set<CompletableFuture<Void>> unanswered = ConcurrentHashMap.newKeySet();
    private final LongAdder bytesRead = new LongAdder();
    private final RowSource reader;
    private volatile CompletableFuture<Void> written = CompletableFuture.completedFuture(null);
    @GuardedBy("this")
    private boolean closed;

    /** Takes over the connection. */
    public Branches(Connection connection, Application application, Placement placement, String label) {
        this.connection = connection;
        this.application = application;
        this.placement = placement;
        this.label = label;
        reader = readerOf(this::contents);
    }

    private RowSource readerOf(IntFunction<CompletableFuture<Contents>> contents) {
        return new Counted(new LongKeys(new PartitionReader(connection, contents, () -> written)), bytesRead);
    }

    /** Reads the same rows, but gives way to other calls, in this process and in the nodes. */
    public RowSource inBackground() {
        return readerOf(group -> isUnused(group) ? null
                : requireNonNull(contents(group)).thenApply(Contents::inBackground));
    }

    public long bytesRead() {
        return bytesRead.sum();
    }

    /** Opens the key groups that a mark has in this range. */
    public synchronized CompletableFuture<Void> continueFrom(Marked from) {
        List<Mutation> calls = new ArrayList<>();
        List<Branch> opening = new ArrayList<>();
        from.groups().forEach((group, large) -> {
            if (placement.range().contains(group)) {
                opening.add(open(group, from.mark().id(), large, calls));
                withLongKeys.set(group, from.withLongKeys().get(group));
            }
        });
        return send("opening mark " + from.mark().id(), calls, opening).exceptionally(failure -> {
            throw explainRestore(from.mark(), StoreException.unwrap(failure));
        });
    }

    private StoreException explainRestore(Mark mark, Throwable failure) {
        if (!(failure.getCause() instanceof KeelException e && e.reason().equals("not_found"))) {
            return StoreException.of(failure);
        }
        String here = application.cluster().id();
        return new StoreException("The checkpoint needs mark " + mark.id() + ", which Keelstate does not have. " + (mark.clusterId().equals(here)
                ? "It was released, because Flink discarded the checkpoint or by keelctl mark release, or the state was dropped, or the "
                        + "cluster was rolled back or recovered to an earlier time."
                : "It was made in cluster " + mark.clusterId() + ", and " + KeelstateOptions.ENDPOINTS.key() + " names cluster " + here
                        + ". Correct that setting, unless this cluster was restored from the other one's checkpoint.")
                + " Restore another checkpoint or a savepoint, or cancel the job and start it under a new id from one "
                + "of the paths that this shows: keelctl job resume-points", failure);
    }

    @GuardedBy("this")
    private Branch open(int group, @Nullable String fromMark, Map<ByteBuffer, Integer> large, List<Mutation> calls) {
        Branch branch = new Branch(application.partition(placement, group), large);
        branches.put(group, branch);
        calls.add(branch.partition.open(id, fromMark, label));
        return branch;
    }

    @GuardedBy("this")
    private CompletableFuture<Void> send(String doing, List<Mutation> calls, List<Branch> opening) {
        CompletableFuture<Void> sent = closed ? CompletableFuture.failedFuture(new StoreException("The Keelstate state backend is closed."))
                : send(doing, calls);
        sent.whenComplete((nothing, failure) -> opening.forEach(branch -> {
            if (failure == null) {
                branch.opened.complete(branch.partition.ownBranch(id));
            } else {
                branch.opened.completeExceptionally(failure);
            }
        }));
        return sent;
    }

    private CompletableFuture<Void> send(String doing, List<Mutation> calls) {
        if (calls.isEmpty()) {
            return CompletableFuture.completedFuture(null);
        }
        CompletableFuture<Void> call = connection.client().write(calls);
        unanswered.add(call);
        call.whenComplete((nothing, failure) -> unanswered.remove(call));
        return connection.explained(doing, call);
    }

    @Nullable
    private synchronized CompletableFuture<Contents> contents(int group) {
        Branch branch = branches.get(group);
        return branch == null ? null : branch.opened;
    }

    @Override
    public boolean isUnused(int group) {
        return contents(group) == null;
    }

    @Override
    public CompletableFuture<List<byte[]>> get(int group, List<byte[]> keys) {
        return reader.get(group, keys);
    }

    @Override
    public CompletableFuture<Page> page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly) {
        return reader.page(group, from, end, maxRows, maxBytes, keysOnly);
    }

    @Override
    public synchronized CompletableFuture<Void> write(Map<Integer, List<Row>> rows) {
        List<Mutation> calls = new ArrayList<>();
        List<Branch> opening = new ArrayList<>();
        rows.forEach((group, changes) -> {
            if (!branches.containsKey(group)) {
                opening.add(open(group, null, Map.of(), calls));
            }
            Branch branch = requireNonNull(branches.get(group));
            List<Row> stored = new ArrayList<>(changes.size());
            Consumer<Row> chunks = row -> Chunks.encode(row, branch.large, stored);
            for (Row row : changes) {
                LongKeys.encode(row, chunks);
                if (row.value() != null && LongKeys.isLong(row.key())) {
                    withLongKeys.set(group);
                }
            }
            branch.writes += stored.size();
            for (int start = 0, end = 0; start < stored.size(); start = end) {
                for (int bytes = 0; end < stored.size() && bytes < MUTATION_BYTES; end++) {
                    Row row = stored.get(end);
                    bytes += row.key().length + (row.value() == null ? 0 : row.value().length);
                }
                calls.add(branch.partition.write(id, stored.subList(start, end)));
            }
        });
        CompletableFuture<Void> sent = send("writing state", calls, opening);
        written = CompletableFuture.allOf(written, sent);
        return sent;
    }

    /** Marks all writes so far. The cluster refuses that if it lacks one of them. */
    public synchronized Pending mark(String graph, String what) {
        Mark mark = new Mark(application.cluster().id(), Labels.newMarkId(graph), placement);
        SortedMap<Integer, Map<ByteBuffer, Integer>> groups = new TreeMap<>();
        branches.forEach((group, branch) -> groups.put(group, Map.copyOf(branch.large)));
        List<Mutation> calls = each(branch -> branch.partition.mark(id, mark.id(), label + ", " + what, branch.writes));
        Marked marked = new Marked(mark, groups, (BitSet) withLongKeys.clone());
        return new Pending(marked, send("storing " + what, calls, List.of())
                .thenCompose(done -> marked.narrowed(connection, application)));
    }

    /** Releases a mark that no checkpoint has. It comes after the call that makes the mark, and works after {@link #close}. */
    public synchronized void release(Mark mark) {
        Cleanups.run(connection.share(), "releasing mark "
                + mark.id(), each(branch -> branch.partition.release(mark.id())));
    }

    /** Freezes all writes so far in a branch, which unlike a mark does not leak if the process dies. */
    public synchronized Frozen freeze(String what) {
        String copy = Labels.newId();
        Map<Integer, Partition> partitions = new HashMap<>();
        List<Mutation> calls = new ArrayList<>();
        branches.forEach((group, branch) -> {
            partitions.put(group, branch.partition);
            calls.add(branch.partition.mark(id, copy, label + ", " + what, branch.writes));
            calls.add(branch.partition.open(copy, copy, label + ", " + what));
            calls.add(branch.partition.release(copy));
        });
        CompletableFuture<Void> opened = send("freezing the state for a " + what, calls, List.of());
        Connection own = connection.share();
        RowSource rows = new PartitionReader(own,
                group -> partitions.containsKey(group) ? opened.thenApply(done -> partitions.get(group).ownBranch(copy)) : null);
        return new Frozen(new LongKeys(rows), () -> {
            List<Mutation> undo = new ArrayList<>();
            partitions.values().forEach(partition -> undo.addAll(List.of(partition.close(copy), partition.release(copy))));
            Cleanups.run(own, "closing the branch of a " + what, undo);
        });
    }

    @GuardedBy("this")
    private List<Mutation> each(Function<Branch, Mutation> call) {
        return branches.values().stream().map(call).toList();
    }

    @Override
    public synchronized void close() {
        if (!closed) {
            closed = true;
            unanswered.forEach(call -> call.cancel(false)); // at a quota, they would hold up the task's successor
            Cleanups.run(connection, "closing the task's branches", each(branch -> branch.partition.close(id)));
        }
    }
}
