package io.keelstate.flink.internal.state;

import io.keelstate.flink.internal.cache.Cache;
import java.io.IOException;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;
import org.apache.flink.runtime.state.ttl.TtlUtils;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Deletes the expired elements of one state in the background. The cluster's own TTL cannot, because it would change marks. */
public final class TtlSweeper {
    private static final Logger LOG = LoggerFactory.getLogger(TtlSweeper.class);
    private static final Duration MIN_INTERVAL = Duration.ofSeconds(10);
    /** A job that restarts more often than its TTL is swept all the same. */
    private static final Duration MAX_FIRST_WAIT = Duration.ofMinutes(10);

    private final Cache cache;
    private final Table table;
    private final KeyGroupRange range;
    private final RowRewriter rewriter;
    private final Duration interval;
    private final ScheduledExecutorService thread;

    /** Random, so that sweeps that a restart cuts short reach every key group in the end. */
    private final int offset;
    private int groupsDone;
    private byte[] next;

    /** @param thread has the job's class loader */
    public TtlSweeper(Cache cache, Tables.Registered<?, ?> state, KeyGroupRange range, StateTtlConfig ttl, TtlTimeProvider clock,
            Optional<Duration> interval, ScheduledExecutorService thread) {
        this.cache = cache;
        this.range = range;
        this.thread = thread;
        table = state.table();
        long ttlMs = ttl.getTimeToLive().toMillis();
        rewriter = RowRewriter.expiring(table.kind(), state.values().duplicate(),
                time -> TtlUtils.expired(time, ttlMs, clock.currentTimestamp()));
        this.interval = interval.orElse(Duration.ofMillis(Math.max(ttlMs / 2, MIN_INTERVAL.toMillis())));
        offset = ThreadLocalRandom.current().nextInt(range.getNumberOfKeyGroups());
        next = table.prefix();
    }

    public void start() {
        schedule(interval.compareTo(MAX_FIRST_WAIT) < 0 ? interval : MAX_FIRST_WAIT);
    }

    private void schedule(Duration pause) {
        try {
            thread.schedule(this::step, pause.toMillis(), TimeUnit.MILLISECONDS);
        } catch (RejectedExecutionException closed) {
            LOG.debug("The sweeps of state {} end with the task.", table.name());
        }
    }

    /** Sweeps a page, then rests as long as that took. */
    private void step() {
        long start = System.nanoTime();
        try {
            int groups = range.getNumberOfKeyGroups();
            byte[] rest = rewriter.rewritePage(cache, table, range.getKeyGroupId((offset + groupsDone) % groups), next);
            next = rest != null ? rest : table.prefix();
            if (rest == null) {
                groupsDone = (groupsDone + 1) % groups;
                if (groupsDone == 0) {
                    schedule(interval);
                    return;
                }
            }
            schedule(Duration.ofNanos(System.nanoTime() - start));
        } catch (IOException | RuntimeException e) {
            if (!thread.isShutdown()) { // reads hide expired state, so only space is at stake
                LOG.warn("Could not delete the expired entries of state {}. Trying again in {}.", table.name(), interval, e);
                schedule(interval);
            }
        }
    }
}
