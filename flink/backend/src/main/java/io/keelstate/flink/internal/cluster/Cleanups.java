package io.keelstate.flink.internal.cluster;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Mutation;
import io.keelstate.flink.internal.cache.StoreException;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.locks.LockSupport;
import java.util.function.Supplier;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Repeats releases of marks and closes of branches that have failed, for as long as this JVM runs. */
final class Cleanups {
    private static final Logger LOG = LoggerFactory.getLogger(Cleanups.class);
    private static final Duration FIRST_PAUSE = Duration.ofSeconds(1);
    private static final Duration LONGEST_PAUSE = Duration.ofMinutes(1);
    /** After these, the same client cannot succeed. A conflict is a branch of a session that has ended. */
    private static final Set<String> FUTILE = Set.of("undeclared_state", "identity_mismatch", "permission_denied",
            "conflict", "invalid_argument", "closed");
    /** Bounds the memory of one queue. */
    private static final int MAX_WAITING = 100_000;

    /** A queue is here while a thread works on it. Calls that fail for the same cause share one. */
    @GuardedBy("Cleanups.class")
    private static final Map<Object, Queue<Supplier<CompletableFuture<?>>>> WAITING = new HashMap<>();

    private Cleanups() {}

    /** Makes calls that only remove, and then closes the connection. Until they apply, it keeps the session alive. */
    static void run(Connection own, String doing, List<Mutation> calls) {
        Supplier<CompletableFuture<?>> call = () -> own.explained(doing, own.client().write(calls))
                .exceptionallyCompose(failure -> FUTILE.stream()
                        .anyMatch(reason -> Connection.hasReason(failure, reason))
                        ? CompletableFuture.completedFuture(warn(failure, " See keelctl job list for what is left."))
                        : CompletableFuture.failedFuture(failure))
                .thenRun(own::close);
        call.get().exceptionally(failure -> {
            warn(failure, " It is tried again.");
            repeat(own.client(), call);
            return null;
        });
    }

    @Nullable
    private static Void warn(Throwable failure, String outlook) {
        LOG.warn("{}{}", StoreException.unwrap(failure).getMessage(), outlook);
        return null;
    }

    static synchronized void repeat(Object queue, Supplier<CompletableFuture<?>> call) {
        if (!WAITING.containsKey(queue)) {
            WAITING.put(queue, new ArrayDeque<>());
            Connection.background("clean-up", () -> work(queue));
        }
        if (WAITING.get(queue).size() < MAX_WAITING) {
            WAITING.get(queue).add(call);
        }
    }

    /** Returns null, and ends the queue, if it is empty. */
    @Nullable
    private static synchronized Supplier<CompletableFuture<?>> next(Object queue) {
        Supplier<CompletableFuture<?>> call = requireNonNull(WAITING.get(queue)).poll();
        if (call == null) {
            WAITING.remove(queue);
        }
        return call;
    }

    private static void work(Object queue) {
        long pause = FIRST_PAUSE.toNanos();
        for (Supplier<CompletableFuture<?>> call = next(queue); call != null; call = next(queue)) {
            try {
                call.get().join();
                pause = FIRST_PAUSE.toNanos();
            } catch (RuntimeException e) {
                LOG.debug("A clean-up has failed again.", e);
                repeat(queue, call);
                LockSupport.parkNanos(pause);
                pause = Math.min(2 * pause, LONGEST_PAUSE.toNanos());
            }
        }
    }
}
