package io.keelstate.client;

import java.util.Map;

/**
 * Passes a client's measurements to a metrics library. It must be thread-safe and must not block, because it mostly
 * runs on the client's own thread. What it throws is logged once and affects no call.
 */
@FunctionalInterface
public interface MetricsListener {
    /**
     * Takes one measurement. That of a call may come just after its future has completed.
     *
     * @param value a sample of {@link ClientMetric#CALL_DURATION}, or else the amount to add
     * @param attributes an immutable map, out of a fixed set of a few hundred
     */
    void record(ClientMetric metric, double value, Map<String, String> attributes);
}
