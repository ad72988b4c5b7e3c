package io.keelstate.client;

import io.keelstate.client.internal.Address;
import io.keelstate.client.internal.Check;
import io.keelstate.client.internal.Engine;
import io.keelstate.client.internal.Limits;
import io.keelstate.client.internal.Op;
import io.keelstate.client.internal.Settings;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;

/**
 * A client of one cluster. It is thread-safe, has daemon threads only, and connects at its first call.
 *
 * <p><b>Futures may complete on the client's own thread.</b> Code that runs there must not block, and above all must
 * not wait for another future of this client. Give slow work an executor, as with {@code thenApplyAsync}.
 *
 * <p>Futures fail with {@link KeelException}, also for bad arguments. Methods without a future throw it.
 * Cancelling a future does not take a write back. Reads are linearizable: they see every write whose future had completed.
 */
public final class KeelClient implements AutoCloseable {
    private final Engine engine;

    private KeelClient(Settings settings) {
        engine = new Engine(settings);
    }

    /** Starts with the default settings. Give it {@link Builder#endpoints} before you build the client. */
    public static Builder builder() {
        return new Builder();
    }

    /** Asks a node for the identity of the cluster. */
    public CompletableFuture<ClusterInfo> cluster() {
        return engine.cluster();
    }

    /** Asks a node for the cluster version. It is 0 if that node supports no version above 4. */
    public CompletableFuture<Integer> clusterVersion() {
        return engine.clusterVersion();
    }

    /** Names a keyspace; nothing is sent. */
    public <K> Keyspace<K> keyspace(String name, Codec<K> keys) {
        return new Keyspace<>(engine, name, keys, null);
    }

    /**
     * Applies mutations exactly once, and never blocks. Calls made one after the other take effect in that order for each key.
     *
     * <p>The list is cut by shard and size into parts that succeed or fail separately. The future completes when all
     * are decided, and fails if any failed. A failure does not stop later writes. After a timeout with an unknown
     * outcome, the write may still take effect, in its place in the order.
     *
     * <p>A session that ends fails its open writes, and later writes get a new one. After a rollback of the cluster,
     * writes fail with {@code rolled_back} until the future of one has failed so. Later calls apply again.
     */
    public CompletableFuture<Void> write(List<Mutation> mutations) {
        return Values.deferring(() -> engine.write(ops(mutations), List.of(), false));
    }

    /**
     * Applies all mutations if all conditions hold, or none; the reason is then {@code precondition_failed}.
     * All keys must be in one shard, as those of one key group always are. The limits are 10,000 mutations and 8 MiB.
     * The rest is as in {@link #write}.
     */
    public CompletableFuture<Void> writeAtomically(List<Precondition> conditions, List<Mutation> mutations) {
        return Values.deferring(() -> engine.write(ops(mutations), checks(conditions), true));
    }

    /**
     * Completes when {@link #pendingBytes} is below {@link Builder#maxPendingBytes}. A writer that waits for this before
     * each write bounds the client's memory by that limit and one write.
     */
    public CompletableFuture<Void> room() {
        return engine.room();
    }

    /** The approximate memory of the writes that are not decided. */
    public long pendingBytes() {
        return engine.pendingBytes();
    }

    /** Fails all open calls with {@code closed}, and closes the session and its branches. It takes at most three seconds. */
    @Override
    public void close() {
        engine.close();
    }

    private static List<Op> ops(List<Mutation> mutations) {
        List<Op> ops = new ArrayList<>(Limits.present("mutations", mutations).size());
        mutations.forEach(mutation -> ops.addAll(Limits.present("mutations", mutation).ops));
        return ops;
    }

    private static List<Check> checks(List<Precondition> conditions) {
        return Limits.present("conditions", conditions).stream().map(condition -> Limits.present("conditions", condition).check).toList();
    }

    /** The settings of a client. Only the endpoints are required. */
    public static final class Builder {
        private List<String> endpoints = List.of();
        @Nullable
        private Path tls;
        private int leaseMillis = 60_000;
        private long timeoutMillis = 30_000;
        private long maxPendingBytes = 64 << 20;
        private boolean waitsForQuotas;
        @Nullable
        private MetricsListener metrics;

        private Builder() {
        }

        /**
         * Nodes as host:port. One is enough, and it may be a forwarded port or a load balancer: the client learns the
         * others, and reaches them through an endpoint if their advertised addresses do not work.
         */
        public Builder endpoints(List<String> hostPorts) {
            Limits.present("endpoints", hostPorts).forEach(Address::parse);
            endpoints = hostPorts.stream().distinct().toList();
            return this;
        }

        /** Uses mutual TLS with a directory written by {@code keelctl certs client}; null means plaintext. */
        public Builder tls(@Nullable Path dir) {
            tls = dir;
            return this;
        }

        /** How long the session and its branches outlive the client's last sign of life. The default is 60 s. */
        public Builder sessionLease(Duration lease) {
            leaseMillis = (int) millis("sessionLease", lease, Duration.ofSeconds(1), Duration.ofHours(24));
            return this;
        }

        /**
         * How long each call retries before its future fails. The default is 30 s. While a quota's rate slows the
         * writes to a shard, their time starts anew whenever one of them is applied.
         */
        public Builder timeout(Duration timeout) {
            timeoutMillis = millis("timeout", timeout, Duration.ofMillis(1), Duration.ofDays(36_500));
            return this;
        }

        /**
         * Lets writes wait for a quota's rate however long that takes, and for a cap to lift until the timeout. Later
         * writes to the shard wait behind them, so cancelling the future of {@link KeelClient#write} then takes back
         * what cannot have been applied.
         */
        public Builder waitForQuotas() {
            waitsForQuotas = true;
            return this;
        }

        /** The limit for {@link KeelClient#room}. The default is 64 MiB. */
        public Builder maxPendingBytes(long bytes) {
            if (bytes < 1) {
                throw Limits.invalid("maxPendingBytes", "it is " + bytes + "; use at least 1");
            }
            maxPendingBytes = bytes;
            return this;
        }

        /** Reports each {@link ClientMetric} to a listener. By default nothing is measured. */
        public Builder metrics(MetricsListener listener) {
            metrics = Limits.present("metrics", listener);
            return this;
        }

        /** Reads the certificates, but does not connect. */
        public KeelClient build() {
            if (endpoints.isEmpty()) {
                throw Limits.invalid("endpoints", "there are none; give the host:port of at least one node");
            }
            return new KeelClient(new Settings(endpoints, tls, leaseMillis, timeoutMillis, maxPendingBytes,
                    waitsForQuotas, metrics));
        }

        private static long millis(String field, Duration value, Duration least, Duration most) {
            if (Limits.present(field, value).compareTo(least) < 0 || value.compareTo(most) > 0) {
                throw Limits.invalid(field, "it is " + value + "; use " + least + " to " + most);
            }
            return value.toMillis();
        }
    }
}
