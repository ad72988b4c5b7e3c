package io.keelstate.flink.internal.resume;

import io.keelstate.client.Holder;
import io.keelstate.client.Mutation;
import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cluster.Application;
import io.keelstate.flink.internal.cluster.Connection;
import io.keelstate.flink.internal.cluster.Labels;
import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.Placement;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Releases the marks of the checkpoints that one coordinator has aborted. Flink knows nothing of a mark whose task died
 * before it reported it.
 *
 * <p>Job ids and checkpoint ids repeat, so a mark must also be of this coordinator's execution graph. Flink does not
 * tell its storage which that is, but the marks of any checkpoint that it has finalized do. Flink's changelog numbers
 * its marks differently; its checkpoints show no marks here, so nothing is released under it.
 */
final class AbortedCheckpoints {
    private static final Logger LOG = LoggerFactory.getLogger(AbortedCheckpoints.class);
    /** Marks can arrive late, so the pauses between looks double from the first to the last. */
    private static final Duration FIRST_PAUSE = Duration.ofSeconds(2);
    private static final Duration LAST_PAUSE = Duration.ofMinutes(5);
    /** A checkpoint is forgotten after this time, if a look succeeds then. */
    private static final Duration REMEMBERED = Duration.ofMinutes(10);
    private static final Duration GIVEN_UP = Duration.ofDays(1);
    private static final int MAX_REMEMBERED = 10_000;
    private static final int LISTED_AT_ONCE = 8;
    /** Looks take only a small part of the time. */
    private static final int REST_FACTOR = 10;
    /** An operator may get its first mark late, so checkpoints are read again, ever less often. */
    private static final int EAGER_READS = 8;

    private final JobID job;
    private final Settings settings;

    @GuardedBy("this")
    @Nullable
    private String graph;
    @GuardedBy("this")
    private final Set<Placement.Lineage> lineages = new HashSet<>();
    @GuardedBy("this")
    private long finalizedCount;
    /** When each was aborted, by the end of its marks' labels. */
    @GuardedBy("this")
    private final Map<String, Long> aborted = new HashMap<>();
    @GuardedBy("this")
    private boolean working;
    @GuardedBy("this")
    private boolean news;

    AbortedCheckpoints(JobID job, Settings settings) {
        this.job = job;
        this.settings = settings;
    }

    /** Flink calls this and {@link #add} under the lock of its coordinator, so they only take note. */
    synchronized void finalized(CompletedCheckpointStorageLocation checkpoint) {
        if (Long.bitCount(++finalizedCount) == 1 || graph == null && finalizedCount <= EAGER_READS) {
            Connection.background("marks of " + job, () -> learnGraph(checkpoint));
        }
    }

    synchronized void add(long checkpoint) {
        if (aborted.size() < MAX_REMEMBERED) {
            aborted.put(Labels.ofCheckpoint(checkpoint), System.nanoTime());
        }
        wake();
    }

    private void learnGraph(CompletedCheckpointStorageLocation checkpoint) {
        try {
            List<Mark> marks = Metadata.marks(Metadata.load(checkpoint));
            List<String> graphs = marks.stream().map(Mark::id).map(Labels::graphOf).distinct().toList();
            synchronized (this) {
                graph = graphs.size() == 1 ? graphs.get(0) : graph;
                for (Mark mark : marks) {
                    for (int group : mark.placement().range()) {
                        lineages.add(mark.placement().lineage(group));
                    }
                }
                wake();
            }
        } catch (IOException | RuntimeException e) {
            LOG.debug("Job {} has discarded {} before it was read.", job, checkpoint.getExternalPointer(), e);
        }
    }

    @GuardedBy("this")
    private void wake() {
        news = true;
        notifyAll();
        if (!working && graph != null && !aborted.isEmpty()) {
            working = true;
            String own = graph;
            Connection.background("aborted checkpoints of " + job, () -> work(own));
        }
    }

    private void work(String own) {
        try {
            long rest = FIRST_PAUSE.toNanos();
            for (long pause = 0; ; pause = Math.min(2 * pause + FIRST_PAUSE.toNanos(), LAST_PAUSE.toNanos())) {
                Set<String> endings;
                TimeUnit.NANOSECONDS.sleep(rest);
                synchronized (this) {
                    if (!news) {
                        TimeUnit.NANOSECONDS.timedWait(this, pause);
                    }
                    pause = news ? 0 : pause;
                    news = false;
                    endings = Set.copyOf(aborted.keySet());
                }
                long begun = System.nanoTime();
                boolean looked = release(own, endings);
                rest = Math.max(FIRST_PAUSE.toNanos(), looked ? REST_FACTOR * (System.nanoTime() - begun) : 0);
                if (forget(begun - (looked ? REMEMBERED : GIVEN_UP).toNanos())) {
                    return;
                }
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    /** Returns whether the work is done. */
    private synchronized boolean forget(long before) {
        aborted.values().removeIf(at -> at - before < 0);
        working = !aborted.isEmpty();
        return !working;
    }

    /** Other jobs may share the application, so it lists only this job's namespaces. */
    private List<Holder<Integer>> holders(Connection connection, Application application) {
        List<Placement.Lineage> known;
        synchronized (this) {
            known = List.copyOf(lineages);
        }
        List<Holder<Integer>> all = new ArrayList<>();
        for (Placement.Lineage lineage : known) {
            for (int first = 0; first < lineage.maxParallelism(); first += LISTED_AT_ONCE) {
                List<CompletableFuture<List<Holder<Integer>>>> lists =
                        IntStream.range(first, Math.min(first + LISTED_AT_ONCE, lineage.maxParallelism()))
                                .mapToObj(group -> application.holders(lineage, group)).toList();
                lists.forEach(list -> all.addAll(StoreException.await(connection.explained("listing marks", list))));
            }
        }
        return all;
    }

    private boolean release(String own, Set<String> endings) {
        try (Connection connection = Connection.to(settings.target(), settings.keyspace())) {
            Application application =
                    StoreException.await(Application.open(connection, settings.keyspace(), settings.application()));
            List<Mutation> calls = new ArrayList<>();
            for (Holder<Integer> holder : holders(connection, application)) {
                String label = holder.label();
                if (holder.mark() && holder.id().startsWith(own) && label.contains(" " + job + ", ")
                        && endings.contains(label.substring(label.lastIndexOf(", ") + 2))) {
                    calls.add(application.state().partition(holder.key(), holder.namespace()).release(holder.id()));
                }
            }
            StoreException.await(connection.explained("releasing marks", connection.client().write(calls)));
            return true;
        } catch (StoreException e) {
            LOG.debug("Job {} could not look for the marks of aborted checkpoints.", job, e);
            return Connection.hasReason(e, "undeclared_state");
        }
    }
}
