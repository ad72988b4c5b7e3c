package io.keelstate.client.internal;

import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import javax.annotation.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The client's thread. It runs tasks in order, and also gRPC's callbacks. */
final class Loop implements Executor {
    private static final Logger LOG = LoggerFactory.getLogger(Loop.class);
    private static final long ORIGIN = System.nanoTime();

    private final ScheduledThreadPoolExecutor executor;
    @Nullable
    private volatile Thread thread;

    Loop() {
        executor = new ScheduledThreadPoolExecutor(1, this::newThread, new ThreadPoolExecutor.DiscardPolicy());
        executor.setRemoveOnCancelPolicy(true);
        executor.setExecuteExistingDelayedTasksAfterShutdownPolicy(false);
    }

    /** Monotonic milliseconds. */
    static long now() {
        return (System.nanoTime() - ORIGIN) / 1_000_000;
    }

    @Override
    public void execute(Runnable task) {
        executor.execute(logged(task));
    }

    Future<?> after(long millis, Runnable task) {
        return executor.schedule(logged(task), millis, TimeUnit.MILLISECONDS);
    }

    void every(long millis, Runnable task) {
        executor.scheduleWithFixedDelay(logged(task), millis, millis, TimeUnit.MILLISECONDS);
    }

    boolean isCurrent() {
        return Thread.currentThread() == thread;
    }

    void stop() {
        executor.shutdown();
    }

    void awaitStop(long millis) throws InterruptedException {
        executor.awaitTermination(millis, TimeUnit.MILLISECONDS);
    }

    private Thread newThread(Runnable body) {
        Thread created = new Thread(body, "keelstate-client");
        created.setDaemon(true);
        thread = created;
        return created;
    }

    private static Runnable logged(Runnable task) {
        return () -> {
            try {
                task.run();
            } catch (RuntimeException | Error e) {
                LOG.error("A task of the Keelstate client failed", e);
            }
        };
    }
}
