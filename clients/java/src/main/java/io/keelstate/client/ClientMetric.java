package io.keelstate.client;

/**
 * What a client measures. The Go and Python clients have the same names and attributes; see docs/metrics.md.
 *
 * <p>The attribute {@code operation} is write, read, scan or control. {@code reason} is one of docs/errors.md, or
 * other.
 */
public enum ClientMetric {
    /** Counts ended calls, by {@code operation}. */
    CALLS("calls"),
    /** The seconds that one call took with its retries, by {@code operation}, for a histogram. */
    CALL_DURATION("call.duration"),
    /** Counts calls that ended in an error, by {@code operation} and {@code reason}. */
    ERRORS("errors"),
    /** Counts failed attempts that are to be repeated, by {@code operation} and {@code reason}. */
    RETRIES("retries"),
    /** Counts the seconds paused because a node was overloaded, by {@code cause}, which is quota or load. */
    THROTTLED("throttled"),
    /** Counts up and down the nodes that are reached by a detour. The sum is 0 once the client has closed. */
    DETOURS("detours");

    private final String metricName;

    ClientMetric(String suffix) {
        metricName = "keelstate.client." + suffix;
    }

    /** Returns the full name, such as {@code keelstate.client.calls}. */
    public String metricName() {
        return metricName;
    }
}
