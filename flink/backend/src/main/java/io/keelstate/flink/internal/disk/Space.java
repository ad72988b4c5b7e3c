package io.keelstate.flink.internal.disk;

import java.util.concurrent.atomic.AtomicLong;

/**
 * What one tier takes of its slot's disk, and the marks that it keeps to. Compactions need room for their output, so
 * the marks are below the limit. The tier's lock guards it; metrics may read it late.
 */
final class Space {
    private static final long MAX_HEADROOM = 4L << 30;

    private final AtomicLong slot;
    private volatile long own;
    private volatile long limit;
    /** What has been written since the files were measured. */
    private long unmeasured;

    /** @param slot the sum over the slot's tiers */
    Space(AtomicLong slot) {
        this.slot = slot;
    }

    void measured(long bytes, Disk.Opener disks) {
        limit = disks.limit(slot.addAndGet(bytes - own));
        own = bytes;
        unmeasured = 0;
    }

    /** Returns whether the files should be measured again. */
    boolean grown(long bytes) {
        unmeasured += bytes;
        return unmeasured > headroom() / 8;
    }

    long own() {
        return own;
    }

    long limit() {
        return limit;
    }

    private long headroom() {
        return Math.min(limit / 6, MAX_HEADROOM);
    }

    boolean hasRoomToFill() {
        return slot.get() < limit - 2 * headroom();
    }

    /** The share of its rows that each tier of the slot has to drop, or 0. */
    double excess() {
        long used = slot.get();
        return used > limit - headroom() ? 1 - (limit - 1.5 * headroom()) / used : 0;
    }
}
