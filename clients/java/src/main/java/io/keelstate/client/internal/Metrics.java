package io.keelstate.client.internal;

import io.keelstate.client.ClientMetric;
import io.keelstate.client.KeelException;
import io.keelstate.client.MetricsListener;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiConsumer;
import javax.annotation.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Reports to the user's listener, if there is one. Any thread may use it. */
final class Metrics {
    /** Those of docs/errors.md. A node of a later release may send others. */
    static final Set<String> REASONS = Set.of(
            "not_leader", "no_such_shard", "stale_epoch", "wrong_range", "rolled_back", "not_ready", "no_quorum",
            "damaged", "shutting_down", "overloaded", "disk_full", "quota_exceeded", "outcome_unknown", "deadline",
            "unavailable", "internal", "session_order", "session_forgotten_number", "session_ended", "session_stale",
            "session_window", "precondition_failed", "invalid_argument", "too_large", "undeclared_state",
            "wrong_kind", "out_of_range", "conflict", "not_found", "unsupported", "fenced", "position_mismatch",
            "compacted", "cursor_expired", "not_founded", "already_founded", "identity_mismatch", "unauthenticated",
            "permission_denied", "corrupt", "format_version", "checkpoint_failed", "object_store", "closed", "reopen",
            "disk_failed");
    private static final Logger LOG = LoggerFactory.getLogger(Metrics.class);

    @Nullable
    private final MetricsListener listener;
    private final AtomicBoolean warned = new AtomicBoolean();

    enum Operation {
        WRITE, READ, SCAN, CONTROL;

        private final String label = name().toLowerCase(Locale.ROOT);

        private Map<String, String> failing(String reason) {
            return Map.of("operation", label, "reason", REASONS.contains(reason) ? reason : "other");
        }
    }

    Metrics(@Nullable MetricsListener listener) {
        this.listener = listener;
    }

    /** Measures a call from now until its future completes. */
    void follow(Operation operation, CompletableFuture<?> call) {
        if (listener != null) {
            long begun = System.nanoTime();
            call.whenComplete((answer, thrown) -> ended(operation, begun,
                    thrown == null ? null : thrown instanceof KeelException e ? e.reason() : "other"));
        }
    }

    /** Measures a call about the session from now until its callback. */
    <A> BiConsumer<A, Failure> follow(BiConsumer<A, Failure> done) {
        long begun = System.nanoTime();
        return (answer, failure) -> {
            ended(Operation.CONTROL, begun, failure == null ? null : failure.reason());
            done.accept(answer, failure);
        };
    }

    void retried(Operation operation, Failure failure) {
        record(ClientMetric.RETRIES, 1, operation.failing(failure.reason()));
    }

    void paused(Failure after, long millis) {
        if (after.is("overloaded") && millis > 0) {
            record(ClientMetric.THROTTLED, millis / 1e3, Map.of("cause", after.isRate() ? "quota" : "load"));
        }
    }

    void detours(int change) {
        if (change != 0) {
            record(ClientMetric.DETOURS, change, Map.of());
        }
    }

    private void ended(Operation operation, long begun, @Nullable String reason) {
        Map<String, String> attributes = Map.of("operation", operation.label);
        record(ClientMetric.CALL_DURATION, (System.nanoTime() - begun) / 1e9, attributes);
        record(ClientMetric.CALLS, 1, attributes);
        if (reason != null) {
            record(ClientMetric.ERRORS, 1, operation.failing(reason));
        }
    }

    private void record(ClientMetric metric, double value, Map<String, String> attributes) {
        if (listener == null) {
            return;
        }
        try {
            listener.record(metric, value, attributes);
        } catch (Throwable e) { // it would leave a lane halfway through a step
            if (!warned.getAndSet(true)) {
                LOG.warn("The metrics listener has failed; its further failures are not logged", e);
            }
        }
    }
}
