package io.keelstate.flink.bench;

import java.util.SplittableRandom;

/** Which key a record has, and whether it changes the value. */
enum Access {
    /** Every record rewrites a key that is drawn uniformly. */
    UNIFORM,
    /** The same, but the key of rank k is drawn in proportion to 1/k. */
    ZIPF,
    /** Keys are drawn uniformly, and nine of ten records only read. */
    READS;

    private static final double EULER = 0.5772156649;
    /** A prime above every number of keys. It scatters the ranks, so that hot keys are no neighbours. */
    private static final long SCATTER = 2_147_483_647;

    long key(long serial, long keys) {
        SplittableRandom random = new SplittableRandom(serial);
        if (this != ZIPF) {
            return random.nextLong(keys);
        }
        // The harmonic number of k is close to ln(k + 1/2) + EULER.
        double harmonic = random.nextDouble() * (Math.log(keys + 0.5) + EULER);
        return (long) Math.ceil(Math.exp(harmonic - EULER) - 0.5) * SCATTER % keys;
    }

    boolean writes(long serial) {
        return this != READS || serial % 10 == 0;
    }
}
