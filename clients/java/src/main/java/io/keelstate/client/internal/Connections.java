package io.keelstate.client.internal;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContext;
import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import javax.annotation.Nullable;
import javax.net.ssl.SSLSession;

/** One channel for each way. */
final class Connections {
    private static final Metadata.Key<String> CLUSTER = Metadata.Key.of("keelstate-cluster", Metadata.ASCII_STRING_MARSHALLER);
    /** A channel that has failed is replaced at this age, which is sooner than gRPC would connect again. */
    private static final long REDIAL_MILLIS = 100;
    /** How long a channel that is no longer wanted outlasts its calls. A search may be about to choose it. */
    private static final long LINGER_MILLIS = 1000;
    /** How long a handshake may take. gRPC would wait forever, and a JVM that starts on a busy host needs seconds. */
    private static final long CONNECT_MILLIS = 20_000;

    private final Loop loop;
    @Nullable
    private final Certificates certificates;
    private final Map<Way, Connection> open = new HashMap<>();
    @Nullable
    private String cluster;
    private long heard;
    private boolean closed;

    /** What becomes of a call. */
    interface Listener<A> {
        void message(A message);

        /** The failure is null after a regular end. */
        void ended(@Nullable Failure failure);

        default void writable() {
        }
    }

    private final class Connection {
        final Address address;
        @Nullable
        final SslContext tls;
        final ManagedChannel channel;
        final long created = Loop.now();
        boolean distrusted;
        int calls;
        long usedAt = created;
        /** When it was last seen in another state than connecting. */
        long settledAt = created;
        /** Why the client has closed it. */
        @Nullable
        String dropped;
        @Nullable
        Peer peer;

        Connection(Way way) {
            address = Address.parse(way.address());
            tls = certificates == null ? null : certificates.current(address);
            channel = dial(way, tls);
        }

        /** Notes whom a call has reached. gRPC may have connected again since the last one. */
        void reached(ClientCall<?, ?> call) {
            SSLSession session = tls == null ? null : call.getAttributes().get(Grpc.TRANSPORT_ATTR_SSL_SESSION);
            if (session != null && (peer == null || peer.session != session)) {
                peer = new Peer(session, address.host());
            }
        }

        boolean worn() {
            ConnectivityState state = channel.getState(false);
            if (certificates != null && state != ConnectivityState.READY && tls != certificates.current(address)) {
                return true; // it would connect again with the certificate from before a renewal
            }
            return Loop.now() - created >= REDIAL_MILLIS && (distrusted || state == ConnectivityState.TRANSIENT_FAILURE);
        }
    }

    Connections(Loop loop, @Nullable Certificates certificates) {
        this.loop = loop;
        this.certificates = certificates;
    }

    /** Names the cluster in all later calls, so that another one at the same address refuses them. */
    void belongTo(String id) {
        cluster = id;
    }

    /** Starts a call. The listener runs on the loop, and never before this returns. */
    <Q, A> ClientCall<Q, A> start(Way way, MethodDescriptor<Q, A> method, CallOptions options, Listener<A> listener) {
        Connection connection = connection(way);
        connection.calls++;
        ClientCall<Q, A> call = connection.channel.newCall(method, options);
        Metadata headers = new Metadata();
        if (cluster != null) {
            headers.put(CLUSTER, cluster);
        }
        call.start(new ClientCall.Listener<>() {
            @Override
            public void onHeaders(Metadata received) {
                connection.reached(call);
            }

            @Override
            public void onMessage(A message) {
                heard++;
                call.request(1);
                listener.message(message);
            }

            @Override
            public void onReady() {
                connection.reached(call);
                listener.writable();
            }

            @Override
            public void onClose(Status status, Metadata trailers) {
                Failure failure = status.isOk() ? null : Failure.of(status, trailers, way);
                if (failure != null && failure.is("unavailable") && connection.dropped != null) {
                    failure = Failure.unavailable(way, connection.dropped);
                }
                connection.calls--;
                connection.usedAt = Loop.now();
                connection.distrusted |= failure != null && failure.is("unauthenticated");
                listener.ended(failure);
            }
        }, headers);
        call.request(2);
        return call;
    }

    /** Starts a call that has one request. */
    <Q, A> ClientCall<Q, A> ask(Way way, MethodDescriptor<Q, A> method, Q request, CallOptions options,
            Listener<A> listener) {
        ClientCall<Q, A> call = start(way, method, options, listener);
        call.sendMessage(request);
        call.halfClose();
        return call;
    }

    /** Makes a call that has one request and one answer. {@code done} gets an answer or a failure. */
    <Q, A> void once(Way way, MethodDescriptor<Q, A> method, Q request, long millis, BiConsumer<A, Failure> done) {
        CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(millis, TimeUnit.MILLISECONDS);
        ask(way, method, request, options, new Listener<>() {
            @Nullable
            private A answer;

            @Override
            public void message(A message) {
                answer = message;
            }

            @Override
            public void ended(@Nullable Failure failure) {
                done.accept(answer, failure == null && answer == null ? Failure.silent(way) : failure);
            }
        });
    }

    /** Counts the messages from all nodes. */
    long heard() {
        return heard;
    }

    /** Fails the calls on a way, with an unknown outcome. The next one connects again. */
    void drop(Way way, String why) {
        Connection connection = open.remove(way);
        if (connection != null) {
            connection.dropped = why;
            connection.channel.shutdownNow();
        }
    }

    /** Lets the next call connect at once if the last attempt to connect has failed. */
    void skipBackoff(Way way) {
        Connection connection = open.get(way);
        if (connection != null && connection.channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
            drop(way, "cannot connect");
        }
    }

    /** Closes the connections that are of no more use, and those to nodes that are no longer trusted. */
    void sweep(long now, Collection<Way> wanted) {
        if (certificates != null && !open.isEmpty()) {
            certificates.reload();
        }
        Map.copyOf(open).forEach((way, connection) -> {
            String distrust = certificates == null || connection.peer == null ? null
                    : connection.peer.distrust(certificates.trust());
            if (connection.channel.getState(false) != ConnectivityState.CONNECTING) {
                connection.settledAt = now;
            } else if (way.isDetour()) {
                connection.usedAt = now; // the next search can use a handshake that was too slow for the last one
            }
            if (distrust != null) {
                drop(way, distrust); // not as "unauthenticated", which would say that its writes were not applied
            } else if (now - connection.settledAt > CONNECT_MILLIS) {
                drop(way, "no answer");
            } else if (connection.calls == 0 && now - connection.usedAt >= LINGER_MILLIS && !wanted.contains(way)) {
                drop(way, "no longer in use");
            }
        });
    }

    void close() {
        closed = true;
        open.values().forEach(connection -> connection.channel.shutdownNow());
    }

    boolean terminated() {
        return open.values().stream().allMatch(connection -> connection.channel.isTerminated());
    }

    private Connection connection(Way way) {
        Connection connection = open.get(way);
        if (connection == null || !closed && connection.worn()) {
            if (connection != null) {
                connection.channel.shutdownNow();
            }
            connection = new Connection(way);
            open.put(way, connection);
            if (closed) {
                connection.channel.shutdownNow();
            }
        }
        return connection;
    }

    private ManagedChannel dial(Way way, @Nullable SslContext tls) {
        NettyChannelBuilder builder = Resolver.channel(way)
                .executor(loop)
                .disableRetry()
                .disableServiceConfigLookUp()
                .maxInboundMessageSize(Limits.MESSAGE_BYTES)
                .flowControlWindow(4 << 20) // static: a dynamic window sends a ping after almost every answer
                .keepAliveTime(10, TimeUnit.SECONDS)
                .keepAliveTimeout(Limits.ATTEMPT_MILLIS, TimeUnit.MILLISECONDS)
                .withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, 2000);
        return (tls == null ? builder.usePlaintext() : builder.sslContext(tls)).build();
    }
}
