package io.keelstate.flink.internal.cluster;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.KeelClient;
import io.keelstate.client.KeelException;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.util.ExceptionUtils;
import org.apache.flink.util.TemporaryClassLoaderContext;

/**
 * A use of the client that this JVM's tasks share for one cluster and keyspace. A client's writes to a shard stay in
 * order, so one that is shared further would pass a keyspace's quota on to the others.
 */
public final class Connection implements AutoCloseable {
    /** An unused client stays this long, for the task that restarts and the next release of a mark. */
    private static final long IDLE_SECONDS = 60;

    @GuardedBy("CLIENTS")
    private static final Map<Key, Shared> CLIENTS = new HashMap<>();

    /** The keyspace is null for a client that is not shared. */
    private record Key(Target target, @Nullable String keyspace) {}

    private static final class Shared {
        private final ClientMetrics metrics = new ClientMetrics();
        private final KeelClient client;
        @GuardedBy("CLIENTS")
        private int users;
        @GuardedBy("CLIENTS")
        private long uses;
        @GuardedBy("CLIENTS")
        private boolean ended;

        Shared(Target target) {
            client = outsideTheJob(() -> connect(target, metrics));
        }
    }

    private final Key key;
    private final Shared shared;
    @GuardedBy("CLIENTS")
    private boolean closed;

    private Connection(Key key, Shared shared) {
        this.key = key;
        this.shared = shared;
        synchronized (CLIENTS) {
            shared.users++;
            shared.uses++;
        }
    }

    public static Connection to(Target target, String keyspace) {
        synchronized (CLIENTS) {
            Key key = new Key(target, keyspace);
            return new Connection(key, CLIENTS.computeIfAbsent(key, k -> new Shared(target)));
        }
    }

    /** A client of the caller's own, which ends when it is closed. Closing it waits for that. */
    public static Connection exclusive(Target target) {
        return new Connection(new Key(target, null), new Shared(target));
    }

    private static KeelClient connect(Target target, ClientMetrics metrics) {
        try {
            KeelClient.Builder builder = KeelClient.builder().endpoints(target.endpoints()).timeout(target.timeout())
                    .waitForQuotas().metrics(metrics);
            target.tlsDir().map(Path::of).ifPresent(builder::tls);
            return builder.build();
        } catch (RuntimeException e) {
            throw target.explain("connecting", e);
        }
    }

    /** Threads that outlive a job must not inherit its class loader. */
    private static <T> T outsideTheJob(Supplier<T> action) {
        TemporaryClassLoaderContext context = TemporaryClassLoaderContext.of(Connection.class.getClassLoader());
        try {
            return action.get();
        } finally {
            context.close();
        }
    }

    /** Runs work on a daemon thread of its own. */
    public static void background(String purpose, Runnable work) {
        // It inherits no thread locals: Flink's would close its files when the task that started it ends.
        Thread thread = new Thread(null, work, "Keelstate " + purpose, 0, false);
        thread.setDaemon(true);
        thread.setContextClassLoader(Connection.class.getClassLoader());
        thread.start();
    }

    Target target() {
        return key.target;
    }

    public KeelClient client() {
        return shared.client;
    }

    public ClientMetrics metrics() {
        return shared.metrics;
    }

    /** Makes the future's failure say what was being done and which setting to check. */
    public <T> CompletableFuture<T> explained(String doing, CompletableFuture<T> call) {
        return call.exceptionally(failure -> {
            if (isOtherCluster(failure)) {
                synchronized (CLIENTS) {
                    CLIENTS.remove(key, shared);
                }
            }
            throw key.target.explain(doing, failure);
        });
    }

    /**
     * Whether a call failed because the cluster at the endpoints was replaced, for example by a restore. A client stays with
     * its first cluster, so the next {@link #to} makes a new one.
     */
    public static boolean isOtherCluster(Throwable failure) {
        return hasReason(failure, "identity_mismatch");
    }

    /** Whether a failure comes from one of the client that has the reason. */
    public static boolean hasReason(Throwable failure, String reason) {
        return ExceptionUtils.findThrowable(failure, KeelException.class).filter(e -> e.reason().equals(reason))
                .isPresent();
    }

    /** Another use of the same client, to be closed by itself. */
    public Connection share() {
        synchronized (CLIENTS) {
            if (!shared.ended) {
                return new Connection(key, shared);
            }
        }
        return to(key.target, requireNonNull(key.keyspace));
    }

    @Override
    public void close() {
        if (key.keyspace == null) {
            shared.client.close();
            return;
        }
        synchronized (CLIENTS) {
            if (!closed && --shared.users == 0) {
                long uses = shared.uses;
                outsideTheJob(() -> CompletableFuture.runAsync(() -> closeIfIdle(uses),
                        CompletableFuture.delayedExecutor(IDLE_SECONDS, TimeUnit.SECONDS)));
            }
            closed = true;
        }
    }

    private void closeIfIdle(long uses) {
        synchronized (CLIENTS) {
            if (shared.uses != uses) {
                return;
            }
            CLIENTS.remove(key, shared);
            shared.ended = true;
        }
        shared.client.close();
    }
}
