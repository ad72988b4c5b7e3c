package io.keelstate.client;

import io.keelstate.client.internal.Limits;
import java.time.Duration;
import keelstate.v1.Common.Declaration;
import keelstate.v1.Common.TtlOptions;

/**
 * The time to live of values, list elements and map entries, in processing time; see docs/ttl.md.
 *
 * @param duration whole milliseconds, from 1 ms to 100 years
 * @param refreshOnRead reads restart the time to live, as writes do
 * @param returnExpired reads return expired values until they are cleaned up
 */
public record Ttl(Duration duration, boolean refreshOnRead, boolean returnExpired) {
    private static final Duration MOST = Duration.ofDays(100 * 365);

    /** Throws {@link KeelException} if the duration is out of range or has a fraction of a millisecond. */
    public Ttl {
        if (Limits.present("ttl", duration).compareTo(Duration.ofMillis(1)) < 0 || duration.compareTo(MOST) > 0
                || duration.getNano() % 1_000_000 != 0) {
            throw Limits.invalid("ttl", "it is " + duration + "; use whole milliseconds from 1 ms to 100 years");
        }
    }

    /** Returns a time to live that only writes restart, and that hides expired values. */
    public static Ttl of(Duration duration) {
        return new Ttl(duration, false, false);
    }

    Declaration.Builder applyTo(Declaration.Builder declaration) {
        return declaration.setTtlMs(duration.toMillis())
                .setTtlOptions(TtlOptions.newBuilder().setRefreshOnRead(refreshOnRead).setReturnExpired(returnExpired));
    }
}
