package io.keelstate.flink.internal.disk;

import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/** A pause after a setback that doubles with each further one, so that no task copies its state again and again. */
final class Backoff {
    static final long FIRST_NANOS = TimeUnit.SECONDS.toNanos(10);
    private static final long LONGEST_NANOS = TimeUnit.HOURS.toNanos(1);

    private final LongSupplier nanos;
    private long pause;
    private long since;

    Backoff(LongSupplier nanos) {
        this.nanos = nanos;
    }

    void setBack() {
        pause = Math.min(Math.max(FIRST_NANOS, 2 * pause), LONGEST_NANOS);
        since = nanos.getAsLong();
    }

    boolean isOver() {
        return pause == 0 || nanos.getAsLong() - since >= pause;
    }
}
