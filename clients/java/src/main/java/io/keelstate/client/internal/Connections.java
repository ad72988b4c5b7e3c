package io.keelstate.client.internal;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ConnectivityState;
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

/** One channel for each address. */
final class Connections {
    private static final Metadata.Key<String> CLUSTER = Metadata.Key.of("keelstate-cluster", Metadata.ASCII_STRING_MARSHALLER);
    /** A channel that has failed is replaced at this age, which is sooner than gRPC would connect again. */
    private static final long REDIAL_MILLIS = 100;

    private final Loop loop;
    private final Certificates certificates;
    private final Map<String, Connection> open = new HashMap<>();
    private String cluster;
    private boolean closed;

    /** What becomes of a call. */
    interface Listener<A> {
        void message(A message);

        /** The failure is null after a regular end. */
        void ended(Failure failure);

        default void writable() {
        }
    }

    private final class Connection {
        final Address address;
        final SslContext tls;
        final ManagedChannel channel;
        final long created = Loop.now();
        boolean distrusted;

        Connection(Address address) {
            this.address = address;
            tls = certificates == null ? null : certificates.current(address);
            channel = dial(address, tls);
        }

        boolean worn() {
            ConnectivityState state = channel.getState(false);
            if (tls != null && state != ConnectivityState.READY && tls != certificates.current(address)) {
                return true; // it would connect again with the certificate from before a renewal
            }
            return Loop.now() - created >= REDIAL_MILLIS && (distrusted || state == ConnectivityState.TRANSIENT_FAILURE);
        }
    }

    Connections(Loop loop, Certificates certificates) {
        this.loop = loop;
        this.certificates = certificates;
    }

    /** Names the cluster in all later calls, so that another one at the same address refuses them. */
    void belongTo(String id) {
        cluster = id;
    }

    /** Starts a call. The listener runs on the loop, and never before this returns. */
    <Q, A> ClientCall<Q, A> start(String address, MethodDescriptor<Q, A> method, CallOptions options, Listener<A> listener) {
        Connection connection = connection(address);
        ClientCall<Q, A> call = connection.channel.newCall(method, options);
        Metadata headers = new Metadata();
        if (cluster != null) {
            headers.put(CLUSTER, cluster);
        }
        call.start(new ClientCall.Listener<>() {
            @Override
            public void onMessage(A message) {
                call.request(1);
                listener.message(message);
            }

            @Override
            public void onReady() {
                listener.writable();
            }

            @Override
            public void onClose(Status status, Metadata trailers) {
                Failure failure = status.isOk() ? null : Failure.of(status, trailers, address);
                connection.distrusted |= failure != null && failure.is("unauthenticated");
                listener.ended(failure);
            }
        }, headers);
        call.request(2);
        return call;
    }

    /** Starts a call that has one request. */
    <Q, A> ClientCall<Q, A> ask(String address, MethodDescriptor<Q, A> method, Q request, CallOptions options, Listener<A> listener) {
        ClientCall<Q, A> call = start(address, method, options, listener);
        call.sendMessage(request);
        call.halfClose();
        return call;
    }

    /** Closes the connections to all other addresses. */
    void retain(Collection<String> addresses) {
        open.entrySet().removeIf(entry -> {
            boolean gone = !addresses.contains(entry.getKey());
            if (gone) {
                entry.getValue().channel.shutdownNow();
            }
            return gone;
        });
    }

    void close() {
        closed = true;
        open.values().forEach(connection -> connection.channel.shutdownNow());
    }

    boolean terminated() {
        return open.values().stream().allMatch(connection -> connection.channel.isTerminated());
    }

    private Connection connection(String address) {
        Connection connection = open.get(address);
        if (connection == null || !closed && connection.worn()) {
            if (connection != null) {
                connection.channel.shutdownNow();
            }
            connection = new Connection(Address.parse(address));
            open.put(address, connection);
            if (closed) {
                connection.channel.shutdownNow();
            }
        }
        return connection;
    }

    private ManagedChannel dial(Address address, SslContext tls) {
        NettyChannelBuilder builder = (address.isStandard()
                ? NettyChannelBuilder.forAddress(address.host(), address.port()) : UnderscoreHost.channel(address))
                .executor(loop)
                .proxyDetector(node -> null) // the JVM's proxy is for other traffic, such as that to S3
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
