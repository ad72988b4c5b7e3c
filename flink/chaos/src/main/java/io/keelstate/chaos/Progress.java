package io.keelstate.chaos;

import java.util.BitSet;
import java.util.Map;
import java.util.SplittableRandom;
import javax.annotation.concurrent.GuardedBy;

/** Counts what the tasks have checked, and decides when one fails. They all run in this JVM, so it outlives them. */
final class Progress {
    static final Progress SHARED = new Progress();

    private enum Phase { WORKING, LAST_FAILURE_DUE, LAST_RESTORE_DUE, READING_BACK }

    /** The harness knows it by its name. */
    static final class PlannedFailure extends RuntimeException {
        private static final long serialVersionUID = 1L;

        PlannedFailure() {
            super("The job fails this task on purpose.", null, true, false);
        }
    }

    @GuardedBy("this")
    private Phase phase = Phase.WORKING;
    @GuardedBy("this")
    private SplittableRandom random = new SplittableRandom(0);
    @GuardedBy("this")
    private long records;
    @GuardedBy("this")
    private long failAt = Long.MAX_VALUE;
    @GuardedBy("this")
    private final BitSet readBack = new BitSet();

    /** Failures go by records and not by time, so the job gets ahead on a slow machine too. */
    synchronized void planFailures(long seed) {
        random = new SplittableRandom(seed);
        planNext();
    }

    @GuardedBy("this")
    private void planNext() {
        failAt = records + random.nextInt(Visit.CYCLE / 4, 3 * Visit.CYCLE);
    }

    /** Fails a task once more, so that what is read afterwards has come from the cluster. */
    synchronized void beginReadBack() {
        phase = Phase.LAST_FAILURE_DUE;
    }

    synchronized void failIfDue() {
        if (phase == Phase.LAST_FAILURE_DUE) {
            phase = Phase.LAST_RESTORE_DUE;
            throw new PlannedFailure();
        } else if (phase == Phase.WORKING && records >= failAt) {
            planNext();
            throw new PlannedFailure();
        }
    }

    /** Flink restarts all tasks together, once the old ones have ended. */
    synchronized void restored() {
        if (phase == Phase.LAST_RESTORE_DUE) {
            phase = Phase.READING_BACK;
        }
    }

    synchronized boolean readsBack() {
        return phase == Phase.READING_BACK;
    }

    synchronized boolean hurries() {
        return readsBack() && readBack.cardinality() < Visit.KEYS;
    }

    synchronized long records() {
        return records;
    }

    synchronized void awaitRecords(long count) throws InterruptedException {
        while (records < count) {
            wait();
        }
    }

    synchronized void checked(Visit visit) {
        records++;
        notifyAll();
        if (readsBack() && visit.round() > 0) {
            readBack.set(visit.key());
        }
    }

    synchronized Map<String, Number> counts() {
        return Map.of("records", records, "keys", Visit.KEYS, "readBack", readBack.cardinality());
    }
}
