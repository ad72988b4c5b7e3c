package io.keelstate.flink.internal.cluster;

import io.keelstate.client.Mutation;
import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.cache.StoreException;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Predicate;
import java.util.stream.Stream;

/**
 * Releases the marks of discarded checkpoints, mostly in the JobManager. A checkpoint names its cluster by id, because
 * addresses change, so this looks among the {@link Homes}. A cluster that was restored from a backup has another id and
 * the same marks, which other jobs may need. So in doubt a mark stays.
 */
final class Releases {
    /** Flink's I/O threads wait so long at most. The release goes on until the target's timeout. */
    private static final long WAIT_SECONDS = 10;

    /** Where a mark of each cluster and keyspace was last released. */
    private static final Map<Place, Target> LAST = new ConcurrentHashMap<>();
    /** The clusters that have an overdue release. Nobody waits for those. */
    private static final Set<String> SILENT = ConcurrentHashMap.newKeySet();

    private record Place(String cluster, String keyspace) {}

    private Releases() {}

    static void release(MarkFile file) throws IOException {
        Mark mark = file.mark();
        String remedy = " This process tries again. If it ends first, run: keelctl mark release "
                + mark.placement().keyspace() + " " + mark.placement().application() + " " + mark.id();
        Place place = new Place(mark.clusterId(), mark.placement().keyspace());
        CompletableFuture<Void> released = atHome(place, file).whenComplete((nothing, failure) -> {
            if (failure != null) {
                Cleanups.repeat(place, () -> atHome(place, file));
            }
        });
        try {
            released.get(SILENT.contains(mark.clusterId()) ? 0 : WAIT_SECONDS, TimeUnit.SECONDS);
        } catch (TimeoutException e) {
            SILENT.add(mark.clusterId());
            released.whenComplete((nothing, failure) -> SILENT.remove(mark.clusterId()));
            throw new IOException("Keelstate has not confirmed the release of mark " + mark.id() + " yet." + remedy, e);
        } catch (ExecutionException e) {
            throw new IOException(StoreException.unwrap(e).getMessage() + remedy, e);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
            throw new InterruptedIOException("Interrupted while releasing mark " + mark.id() + "." + remedy);
        }
    }

    /** Most targets are of other jobs, whose certificates may lack the role. So the likely ones come first. */
    private static CompletableFuture<Void> atHome(Place place, MarkFile file) {
        Mark mark = file.mark();
        List<Throwable> failures = Collections.synchronizedList(new ArrayList<>());
        List<Target> replaced = Collections.synchronizedList(new ArrayList<>());
        CompletableFuture<Boolean> released = CompletableFuture.completedFuture(false);
        for (List<Target> targets : List.of(Stream.ofNullable(LAST.get(place)).toList(),
                Homes.targets(place.keyspace, true), Homes.targets(place.keyspace, false))) {
            released = released.thenCompose(done -> done ? CompletableFuture.completedFuture(true)
                    : among(targets, place, file, failures, replaced));
        }
        return released.thenCompose(done -> {
            if (done) {
                return CompletableFuture.completedFuture(null);
            } else if (!replaced.isEmpty() && replaced.containsAll(Homes.answeredBy(place.cluster))) {
                // Every way to the cluster now leads to one that was restored in its place.
                return at(replaced.get(0), file, cluster -> true).thenAccept(always -> {});
            }
            return CompletableFuture.failedFuture(!failures.isEmpty() ? failures.get(0)
                    : new StoreException("Cannot release mark " + mark.id() + ", because no "
                            + KeelstateOptions.ENDPOINTS.key() + " of this process leads to cluster " + place.cluster
                            + "."));
        });
    }

    /** Returns whether one of the targets leads to the mark's cluster and has released it there. It never fails. */
    private static CompletableFuture<Boolean> among(List<Target> targets, Place place, MarkFile file,
            List<Throwable> failures, List<Target> replaced) {
        CompletableFuture<Boolean> done = new CompletableFuture<>();
        List<CompletableFuture<?>> attempts = new ArrayList<>();
        for (Target target : targets) {
            attempts.add(at(target, file, place.cluster::equals).whenComplete((released, failure) -> {
                if (failure == null && released) {
                    LAST.put(place, target);
                    done.complete(true);
                    return;
                }
                LAST.remove(place, target);
                if (failure != null) {
                    failures.add(failure);
                } else if (Homes.hasAnswered(target, place.cluster)) {
                    replaced.add(target);
                }
            }));
        }
        CompletableFuture.allOf(attempts.toArray(CompletableFuture<?>[]::new))
                .whenComplete((nothing, failure) -> done.complete(false));
        return done;
    }

    /** Returns false, and releases nothing, if the target's cluster is not a wanted one. */
    private static CompletableFuture<Boolean> at(Target target, MarkFile file, Predicate<String> wanted) {
        return once(target, file, wanted).exceptionallyCompose(failure -> Connection.isOtherCluster(failure)
                ? once(target, file, wanted) : CompletableFuture.failedFuture(failure));
    }

    private static CompletableFuture<Boolean> once(Target target, MarkFile file, Predicate<String> wanted) {
        Mark mark = file.mark();
        Connection connection;
        try {
            connection = Connection.to(target, mark.placement().keyspace());
        } catch (StoreException e) {
            return CompletableFuture.failedFuture(e);
        }
        return connection.explained("releasing mark " + mark.id(), connection.client().cluster()
                .orTimeout(WAIT_SECONDS, TimeUnit.SECONDS).thenCompose(cluster -> wanted.test(cluster.id())
                        ? release(connection, file).thenApply(done -> true)
                        : CompletableFuture.completedFuture(false)))
                .whenComplete((released, failure) -> connection.close());
    }

    private static CompletableFuture<Void> release(Connection connection, MarkFile file) {
        Mark mark = file.mark();
        Placement placement = mark.placement();
        return Application.open(connection, placement.keyspace(), placement.application()).thenCompose(app -> {
            List<Mutation> calls = new ArrayList<>();
            file.groups().stream().forEach(group -> calls.add(app.partition(placement, group).release(mark.id())));
            return connection.client().write(calls);
        }).exceptionallyCompose(failure -> Connection.hasReason(failure, "undeclared_state")
                ? CompletableFuture.completedFuture(null) : CompletableFuture.failedFuture(failure));
    }
}
