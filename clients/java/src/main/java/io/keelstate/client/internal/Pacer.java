package io.keelstate.client.internal;

import io.keelstate.client.internal.Metrics.Operation;
import io.keelstate.client.internal.Router.Route;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import javax.annotation.Nullable;

/** Follows the failed attempts at one shard since its last answer: it corrects the route and times the retries. */
final class Pacer {
    /** A change of the shard map takes milliseconds, so its first retries come quickly. */
    private static final int SETTLE_RETRIES = 24;
    private static final long SETTLE_MILLIS = 10;
    /** How long a node may be silent once another is known to lead. */
    private static final long LEADER_GRACE_MILLIS = 500;

    private final Router router;
    private final Ways ways;
    private final Metrics metrics;
    private final Operation operation;
    private final Set<String> strangers = new HashSet<>();
    private int retries;
    private long pause;
    /** The refusal for load or a quota since the last pause. */
    @Nullable
    private Failure overload;
    @Nullable
    private Failure why;

    Pacer(Network network, Operation operation) {
        this.operation = operation;
        metrics = network.metrics;
        router = network.router;
        ways = network.ways;
    }

    /** From 20 to 200 ms, with jitter of a half. */
    static long backoff(int retry) {
        long most = Math.min(200, 20L << Math.min(retry, 8));
        return ThreadLocalRandom.current().nextLong(most / 2, most + 1);
    }

    /** What holds the shard's requests up, or null. */
    @Nullable
    Failure why() {
        return why;
    }

    /** What holds up a request that is in flight. */
    Failure silence(Route route) {
        return ways.explained(route.node(), Failure.silent(route.way())).orBetter(why);
    }

    /** Whether a read or scan should make another attempt. */
    boolean worthRepeating(Route route, Failure failure) {
        return failure.turnedAway() ? !hopeless(route, failure) : failure.repeatable() || failure.is("rolled_back")
                || failure.isStranger() && !ways.settled(route.node(), route.way());
    }

    boolean retrying() {
        return retries > 0;
    }

    void answered(Route route) {
        router.answered(route);
        ways.answered(route.node());
        strangers.clear();
        retries = 0;
        why = null;
    }

    /** Whether a node that has not answered since then should be given up. */
    boolean overdue(Route route, long since, long now) {
        return now - since >= Limits.ATTEMPT_MILLIS || now - since >= LEADER_GRACE_MILLIS && router.superseded(route);
    }

    /** Whether every replica has now turned the client away, so that another attempt is of no use. */
    boolean hopeless(Route route, Failure failure) {
        if (!failure.turnedAway() || !ways.settled(route.node(), route.way())) {
            return false;
        }
        strangers.add(route.node());
        return strangers.containsAll(route.shard().replicas());
    }

    void failed(Route route, Failure failure) {
        metrics.retried(operation, failure);
        ways.failed(route.way(), failure);
        why = ways.explained(route.node(), failure).orBetter(why);
        long wait = Math.max(backoff(retries), failure.retryAfter());
        switch (failure.reason()) {
            case "session_order" -> wait = retries == 0 ? 0 : wait; // the predecessor's refusal decides
            case "overloaded" -> overload = failure;
            case "session_window", "session_stale" -> { }
            case "not_leader" -> wait = router.misrouted(route, failure.leaderHint()) && retries == 0 ? 0 : wait;
            default -> {
                router.misrouted(route, failure.leaderHint());
                router.refresh();
                if (failure.unsettled() && retries < SETTLE_RETRIES) {
                    wait = SETTLE_MILLIS;
                }
            }
        }
        pause = Math.max(pause, wait);
    }

    /** Counts a retry, and returns the pause that the failures since the last one call for. */
    long nextPause() {
        long result = pause;
        if (overload != null) {
            metrics.paused(overload, pause);
            overload = null;
        }
        pause = 0;
        retries++;
        return result;
    }
}
