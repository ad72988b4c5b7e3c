package io.keelstate.client.internal;

import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Says so in the log when calls wait and no node answers. */
final class Silence {
    private static final Logger LOG = LoggerFactory.getLogger(Silence.class);
    private static final long ASK_MILLIS = 3000;
    private static final long WARN_MILLIS = 5000;
    private static final long REPEAT_MILLIS = 60_000;

    private final Network network;
    private long heard;
    private long since = Loop.now();
    private long quietUntil;
    /** When all nodes were asked in this silence, or -1. */
    private long askedAt = -1;

    Silence(Network network) {
        this.network = network;
    }

    void tick(long now, boolean callsWait) {
        if (!callsWait || heard != network.connections.heard()) {
            heard = network.connections.heard();
            since = now;
            askedAt = -1;
        } else if (askedAt < 0) {
            if (now - since >= ASK_MILLIS) { // the calls may all be waiting for the same node
                askedAt = now;
                network.calls.askAll(WARN_MILLIS - ASK_MILLIS);
            }
        } else if (now - askedAt >= WARN_MILLIS - ASK_MILLIS && now >= quietUntil) {
            Failure why = network.calls.lastFailure();
            if (why != null) {
                quietUntil = now + REPEAT_MILLIS;
                LOG.warn("Calls have been waiting for the cluster for {} s: {}", (now - since) / 1000, why.text());
            }
        }
    }
}
