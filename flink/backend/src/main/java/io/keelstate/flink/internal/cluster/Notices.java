package io.keelstate.flink.internal.cluster;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Contents;
import io.keelstate.client.Holder;
import io.keelstate.client.KeelException;
import io.keelstate.client.Page;
import io.keelstate.client.Partition;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.StoreException;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import javax.annotation.concurrent.GuardedBy;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Publishes a subtask's checkpoints on a branch of its own, so they vanish with it. Each is published when it is taken: then one
 * subtask that hears of its completion is enough, and Flink's notifications may get lost. A failure here never fails the job.
 */
public final class Notices implements AutoCloseable {
    private static final Logger LOG = LoggerFactory.getLogger(Notices.class);
    private static final String SUFFIX = ".checkpoints";
    /** The key of the newest completed checkpoint's id. It sorts first. */
    private static final byte[] COMPLETED = {};
    /** Bounds what checkpoints that never complete leave behind. */
    private static final int MAX_PENDING = 8;

    /** The notices of one subtask, and the newest checkpoint that it knows to be complete, or -1. */
    public record Board(long completed, List<Notice> notices) {}

    private final Connection connection;
    private final Partition partition;
    private final String id = Labels.newId();
    /** The keys of the published notices, by checkpoint. */
    @GuardedBy("this")
    private final NavigableMap<Long, List<byte[]>> published = new TreeMap<>();
    @GuardedBy("this")
    private long completed = -1;
    @GuardedBy("this")
    private boolean closed;

    /**
     * Takes over the connection. The branch opens at once, so the cluster shows the job even if it refuses its rows.
     */
    public Notices(Connection connection, Application board, String label) {
        this.connection = connection;
        partition = board.state().partition(id.hashCode(), null);
        connection.client().write(List.of(partition.open(id, null, label))).exceptionally(Notices::warn);
    }

    /** The name of the branched state that has the notices of an application. */
    public static String stateOf(String application) {
        return application + SUFFIX;
    }

    public synchronized void publish(Notice notice) throws IOException {
        byte[] key = ByteBuffer.allocate(Long.BYTES + Integer.BYTES).putLong(notice.checkpoint()).putInt(notice.range().getStartKeyGroup()).array();
        published.computeIfAbsent(notice.checkpoint(), checkpoint -> new ArrayList<>()).add(key);
        List<Row> rows = new ArrayList<>(List.of(new Row(key, notice.encode())));
        if (published.tailMap(completed, false).size() > MAX_PENDING) {
            withdraw(published.subMap(completed, false, published.higherKey(completed), true), rows);
        }
        write(rows);
    }

    /** Does nothing for a savepoint, which has no notice. */
    public synchronized void complete(long checkpoint) {
        if (checkpoint > completed && published.containsKey(checkpoint)) {
            completed = checkpoint;
            List<Row> rows = new ArrayList<>(List.of(new Row(COMPLETED, ByteBuffer.allocate(Long.BYTES).putLong(checkpoint).array())));
            withdraw(published.headMap(checkpoint, false), rows);
            write(rows);
        }
    }

    private static void withdraw(Map<Long, List<byte[]>> notices, List<Row> rows) {
        notices.values().forEach(keys -> keys.forEach(key -> rows.add(new Row(key, null))));
        notices.clear();
    }

    @GuardedBy("this")
    private void write(List<Row> rows) {
        if (closed) {
            return;
        }
        try {
            connection.client().write(List.of(partition.write(id, rows))).exceptionally(Notices::warn);
        } catch (KeelException tooLarge) {
            warn(tooLarge);
        }
    }

    private static Void warn(Throwable failure) {
        LOG.warn("Outside readers will not see a checkpoint: {}", StoreException.unwrap(failure).getMessage());
        return null;
    }

    @Override
    public synchronized void close() {
        if (!closed) {
            closed = true;
            Cleanups.run(connection, "closing a task's notices", List.of(partition.close(id)));
        }
    }

    /** Finds the boards of the subtasks whose label has the given text. */
    public static List<Holder<Integer>> list(Connection connection, Application board, String labelPart) {
        return StoreException.await(connection.explained("listing the running jobs", board.state().holders())).stream()
                .filter(holder -> !holder.mark() && holder.label().contains(labelPart)).toList();
    }

    public static List<Board> read(Connection connection, Application board, List<Holder<Integer>> holders)
            throws IOException {
        List<CompletableFuture<List<Row>>> reads = new ArrayList<>();
        for (Holder<Integer> holder : holders) {
            Contents branch = board.state().partition(holder.key(), holder.namespace()).branch(holder.id());
            reads.add(connection.explained("reading a job's checkpoints",
                    rowsOf(branch, COMPLETED, new ArrayList<>())));
        }
        List<Board> boards = new ArrayList<>();
        for (CompletableFuture<List<Row>> rows : reads) {
            boards.add(parse(StoreException.await(rows)));
        }
        return boards;
    }

    /** A subtask that has ended since the listing has no rows. */
    private static CompletableFuture<List<Row>> rowsOf(Contents branch, byte[] from, List<Row> rows) {
        return branch.page(from, null, 1000, 1 << 20, false).thenCompose((Page page) -> {
            rows.addAll(page.rows());
            return page.next() == null ? CompletableFuture.completedFuture(rows) : rowsOf(branch, page.next(), rows);
        }).exceptionallyCompose(failure -> StoreException.unwrap(failure) instanceof KeelException e && e.reason().equals("not_found")
                ? CompletableFuture.completedFuture(List.of()) : CompletableFuture.failedFuture(failure));
    }

    private static Board parse(List<Row> rows) throws IOException {
        long newest = -1;
        List<Notice> notices = new ArrayList<>();
        for (Row row : rows) {
            if (row.key().length == 0) {
                newest = ByteBuffer.wrap(requireNonNull(row.value())).getLong();
            } else {
                notices.add(Notice.decode(requireNonNull(row.value())));
            }
        }
        return new Board(newest, notices);
    }
}
