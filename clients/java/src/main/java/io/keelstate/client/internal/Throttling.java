package io.keelstate.client.internal;

import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Decides how long the writes of one lane wait for a quota. */
final class Throttling {
    private static final Logger LOG = LoggerFactory.getLogger(Throttling.class);
    private static final long LOG_MILLIS = 600_000;
    /** A node asks for a retry within a second, and the timeout may be shorter than that. */
    private static final long RETRY_MILLIS = 2000;

    private final Settings settings;
    private long throttledUntil = Long.MIN_VALUE;
    private long renewedUntil = Long.MIN_VALUE;
    private String logged = "";
    private long quietUntil = Long.MIN_VALUE;

    Throttling(Settings settings) {
        this.settings = settings;
    }

    void refused(Failure failure, long now) {
        if (failure.isRate()) {
            throttledUntil = now + RETRY_MILLIS + settings.timeoutMillis();
            renewedUntil = settings.waitsForQuotas() ? throttledUntil : renewedUntil;
        }
        if ((failure.isRate() || failure.is("quota_exceeded")) && (now >= quietUntil || !failure.is(logged))) {
            logged = failure.reason();
            quietUntil = now + LOG_MILLIS;
            LOG.warn("A quota holds writes back: {}", failure.text());
        }
    }

    /**
     * Whether a refusal is one at a cap that nobody waits to lift. Retrying it would hold up the removals behind it.
     */
    boolean ends(Part part, Failure failure) {
        return failure.is("quota_exceeded") && (!settings.waitsForQuotas() || part.call.future.isDone());
    }

    void applied(long now) {
        if (now < throttledUntil) {
            renewedUntil = Math.max(renewedUntil, now + settings.timeoutMillis());
        }
    }

    /** Whether writes may wait beyond their deadlines. */
    boolean excuses(long now) {
        return now < renewedUntil;
    }

    /** Continues for a lane that a split or merge has ended. */
    void inherit(Throttling from) {
        throttledUntil = Math.max(throttledUntil, from.throttledUntil);
        renewedUntil = Math.max(renewedUntil, from.renewedUntil);
    }
}
