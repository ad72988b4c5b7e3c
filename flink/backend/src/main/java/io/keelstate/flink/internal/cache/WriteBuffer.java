package io.keelstate.flink.internal.cache;

import java.util.function.LongSupplier;

/**
 * How many changes a cache may keep. A row that changes again before it is sent costs the cluster nothing, but a
 * checkpoint waits for all that is kept. So the buffer is larger while the next checkpoint is far.
 * The cache's lock guards it.
 */
public final class WriteBuffer {
    private final long bytes;
    private final boolean grows;
    private final LongSupplier nanos;
    private int checkpoints;
    private long last;
    /** The time between the last two checkpoints, and between the two before. */
    private long interval;
    private long earlierInterval;

    /** @param bytes what a checkpoint should find at most */
    public WriteBuffer(long bytes, boolean grows, LongSupplier nanos) {
        this.bytes = bytes;
        this.grows = grows;
        this.nanos = nanos;
    }

    public static WriteBuffer fixed(long bytes) {
        return new WriteBuffer(bytes, false, () -> 0);
    }

    void checkpoint() {
        long now = nanos.getAsLong();
        earlierInterval = checkpoints < 2 ? Long.MAX_VALUE : interval;
        interval = checkpoints == 0 ? 0 : now - last;
        checkpoints = Math.min(2, checkpoints + 1);
        last = now;
    }

    /** Its size at a checkpoint. The budget is that of {@link WriteBacks}. */
    long least(long cacheBytes, long budget) {
        return Math.min(Math.min(bytes, cacheBytes / 8), budget);
    }

    /** Its size now: what the store can reduce to the least before the next checkpoint is due. */
    long now(long cacheBytes, long budget) {
        long left = grows ? Math.min(interval, earlierInterval) - (nanos.getAsLong() - last) : 0;
        long least = least(cacheBytes, budget);
        double sendable = checkpoints < 2 ? 0 : (double) budget * Math.max(0, left) / WriteBacks.TARGET_NANOS;
        return (long) Math.min(least + sendable, Math.max(least, Math.min(cacheBytes / 4, budget)));
    }
}
