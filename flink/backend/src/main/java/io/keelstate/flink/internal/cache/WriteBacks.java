package io.keelstate.flink.internal.cache;

import java.util.TreeSet;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongSupplier;

/**
 * The write-backs that are in flight. It has a lock of its own, so that acknowledgements arrive while the cache's lock is
 * held. The first failure is final: the store then lacks writes that the cache has forgotten.
 */
final class WriteBacks {
    /** How long a write-back should take at most. A checkpoint waits for about two. */
    private static final long TARGET_NANOS = 5_000_000_000L;
    private static final long FIRST_BUDGET = 1 << 20;
    private static final long LEAST_BUDGET = 4 << 10;

    private final LongSupplier nanos;
    private final TreeSet<Long> open = new TreeSet<>();
    private long newest;
    private volatile long acknowledged;
    private volatile long bytes;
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
                acknowledge(number, size, nanos.getAsLong() - begun);
            }
        });
    }

    private synchronized void acknowledge(long number, long size, long took) {
        long possible = (long) ((double) size * TARGET_NANOS / Math.max(took, 1));
        budget = took > TARGET_NANOS ? Math.max(LEAST_BUDGET, Math.min(budget, possible))
                : Math.max(budget, Math.min(2 * size, possible));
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
