package io.keelstate.flink.internal.cache;

import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongSupplier;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;

/**
 * The write-backs that are in flight. It has a lock of its own, so that acknowledgements arrive while the cache's lock is
 * held. The first failure is final: the store then lacks writes that the cache has forgotten.
 */
final class WriteBacks {
    /** A full write buffer is sent in so many write-backs. */
    static final int PORTIONS = 4;
    /** How long sending a full write buffer should take at most. */
    static final long TARGET_NANOS = 5_000_000_000L;
    private static final long FIRST_BUDGET = 1 << 20;
    private static final long LEAST_BUDGET = 4 << 10;

    private final LongSupplier nanos;
    @GuardedBy("this")
    private final TreeSet<Long> open = new TreeSet<>();
    @GuardedBy("this")
    private long newest;
    @GuardedBy("this")
    private long acknowledgedAt;
    private volatile long acknowledged;
    private volatile long bytes;
    @Nullable
    private volatile Throwable failure;
    private volatile long budget = FIRST_BUDGET;

    WriteBacks(LongSupplier nanos) {
        this.nanos = nanos;
    }

    /**
     * The bytes that the store has lately taken within the target time. It at most doubles with a write-back, because a
     * quota admits any write at once and makes the next one wait for it.
     */
    long budget() {
        return budget;
    }

    synchronized long nextNumber() {
        return newest + 1;
    }

    void add(long size, CompletableFuture<Void> write) {
        long begun = nanos.getAsLong();
        long number;
        synchronized (this) {
            number = ++newest;
            open.add(number);
            bytes += size;
        }
        write.whenComplete((nothing, error) -> {
            if (error != null) {
                fail(error);
            } else {
                acknowledge(number, size, begun);
            }
        });
    }

    private synchronized void acknowledge(long number, long size, long begun) {
        long now = nanos.getAsLong();
        // It has waited behind the one before, unless it has overtaken that.
        boolean queued = number == open.first() && acknowledged > 0 && acknowledgedAt - begun > 0;
        long took = now - (queued ? acknowledgedAt : begun);
        acknowledgedAt = now;
        long possible = (long) ((double) size * TARGET_NANOS / Math.max(took, 1));
        budget = took > TARGET_NANOS / PORTIONS && possible < budget ? Math.max(LEAST_BUDGET, possible)
                : Math.max(budget, Math.min(2 * Math.min(budget, PORTIONS * size), possible));
        open.remove(number);
        acknowledged = open.isEmpty() ? newest : open.first() - 1;
        bytes -= size;
        notifyAll();
    }

    synchronized void fail(Throwable cause) {
        if (failure == null) {
            failure = cause;
        }
        notifyAll();
    }

    /** Every write-back up to this number is stored. */
    long acknowledged() {
        return acknowledged;
    }

    long bytes() {
        return bytes;
    }

    void check() {
        if (failure != null) {
            throw StoreException.of(failure);
        }
    }

    /** Waits for a write-back beyond the given one. Returns false if none is in flight. */
    synchronized boolean awaitBeyond(long number) {
        if (newest <= number) {
            return false;
        }
        try {
            while (acknowledged <= number) {
                check();
                wait();
            }
            return true;
        } catch (InterruptedException e) {
            throw StoreException.interrupted(e);
        }
    }
}
