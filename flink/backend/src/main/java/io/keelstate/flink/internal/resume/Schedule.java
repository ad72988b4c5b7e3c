package io.keelstate.flink.internal.resume;

import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.cluster.Connection;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Decides which checkpoints of one coordinator become resume points, and takes them in the background (RP5). */
final class Schedule {
    private static final Logger LOG = LoggerFactory.getLogger(Schedule.class);
    /** After so many lost races in a row, the next checkpoint waits for the copy. */
    private static final int LOSSES_BEFORE_WAITING = 3;
    private static final Duration LONGEST_WAIT = Duration.ofSeconds(5);
    /** A failed point is tried again at the first checkpoint after this pause, if the interval is longer. */
    private static final Duration RETRY = Duration.ofSeconds(10);

    private final JobID job;
    private final Settings settings;
    private final Duration interval;
    private final Taker taker;

    /** The newest finalized checkpoint, while it is wanted and not begun. */
    @GuardedBy("this")
    @Nullable
    private CompletedCheckpointStorageLocation next;
    @GuardedBy("this")
    private long finalizedAt;
    @GuardedBy("this")
    private long dueAt = System.nanoTime();
    @GuardedBy("this")
    private boolean working;
    @GuardedBy("this")
    private int losses;

    Schedule(JobID job, Settings settings, Duration interval, Taker taker) {
        this.job = job;
        this.settings = settings;
        this.interval = interval;
        this.taker = taker;
    }

    /** Flink calls this under the lock of its coordinator, so it only takes note. */
    synchronized void finalized(CompletedCheckpointStorageLocation checkpoint) {
        if (System.nanoTime() - dueAt < 0) {
            return;
        }
        next = checkpoint;
        finalizedAt = System.nanoTime();
        if (!working) {
            working = true;
            Connection.background("resume point of " + job, this::work);
        }
    }

    /** Holds a new checkpoint back for a moment if the last ones were all discarded before they were copied. */
    synchronized void beforeCheckpoint() {
        long end = System.nanoTime() + LONGEST_WAIT.toNanos();
        try {
            while (working && losses >= LOSSES_BEFORE_WAITING && end - System.nanoTime() > 0) {
                TimeUnit.NANOSECONDS.timedWait(this, end - System.nanoTime());
            }
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    private synchronized boolean superseded() {
        return next != null;
    }

    private void work() {
        try (PointStore store = new PointStore(settings)) {
            work(store);
        }
    }

    private void work(PointStore store) {
        while (true) {
            CompletedCheckpointStorageLocation checkpoint;
            long since;
            synchronized (this) {
                if (next == null || finalizedAt - dueAt < 0) {
                    next = null;
                    working = false;
                    notifyAll();
                    return;
                }
                checkpoint = next;
                since = finalizedAt;
                next = null;
            }
            Optional<Duration> pause = attempt(store, checkpoint, since);
            // After a lost race the client stays. A new one would wait again for a node that hangs, and lose again.
            pause.ifPresent(length -> store.close());
            synchronized (this) {
                losses = pause.isPresent() ? 0 : losses + 1;
                pause.ifPresent(length -> dueAt = since + length.toNanos());
            }
        }
    }

    /** Returns how long after this checkpoint the next point is due. It is empty after a lost race. */
    private Optional<Duration> attempt(PointStore store, CompletedCheckpointStorageLocation checkpoint, long since) {
        long patience = settings.target().timeout().toNanos();
        try {
            // With equal intervals, a checkpoint that is a moment early must not put the point off by a whole one.
            return taker.take(store, checkpoint, () -> superseded() || System.nanoTime() - since > patience)
                    == Taker.Outcome.LOST ? Optional.empty() : Optional.of(interval.minus(interval.dividedBy(10)));
        } catch (Exception | OutOfMemoryError | LinkageError e) {
            LOG.warn("Job {} could not take a resume point of {}. Its earlier points stay. {}", job,
                    checkpoint.getExternalPointer(), e.getMessage(), e);
            Duration failedAfter = Duration.ofNanos(System.nanoTime() - since);
            return Optional.of(failedAfter.plus(
                    e instanceof Image.UnfitException || interval.compareTo(RETRY) < 0 ? interval : RETRY));
        }
    }
}
