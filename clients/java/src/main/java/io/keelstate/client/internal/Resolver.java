package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import io.grpc.EquivalentAddressGroup;
import io.grpc.HttpConnectProxiedSocketAddress;
import io.grpc.NameResolver;
import io.grpc.Status;
import io.grpc.StatusOr;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.SocketAddress;
import java.net.URI;
import java.net.UnknownHostException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.Executor;
import javax.annotation.Nullable;

/** Tells gRPC where a way leads. Its own resolver refuses a '_', and takes the JVM's proxy, which is for others. */
final class Resolver extends NameResolver {
    private static final String SCHEME = "keelstate";

    private final Way way;
    private final Address target;
    private final Executor lookups;
    @Nullable
    private Listener2 listener;
    private volatile boolean resolving;

    private Resolver(Way way, Executor lookups) {
        this.way = way;
        this.lookups = lookups;
        target = Address.parse(way.address());
    }

    @SuppressWarnings("deprecation") // the alternative is gRPC's registry, which the whole JVM shares
    static NettyChannelBuilder channel(Way way) {
        return NettyChannelBuilder.forTarget(SCHEME + ":///node").nameResolverFactory(new NameResolver.Factory() {
            @Override
            public NameResolver newNameResolver(URI uri, NameResolver.Args args) {
                return new Resolver(way, requireNonNull(args.getOffloadExecutor()));
            }

            @Override
            public String getDefaultScheme() {
                return SCHEME;
            }
        });
    }

    @Override
    public String getServiceAuthority() {
        return target.authority();
    }

    @Override
    public void start(Listener2 first) {
        listener = first;
        refresh();
    }

    @Override
    public void refresh() {
        Listener2 told = requireNonNull(listener);
        if (!resolving) {
            resolving = true;
            lookups.execute(() -> resolve(told));
        }
    }

    @Override
    public void shutdown() {
        // A lookup that is under way ends by itself.
    }

    private void resolve(Listener2 told) {
        Address dialled = way.isDetour() ? Address.parse(way.via()) : target;
        try {
            List<EquivalentAddressGroup> found = Arrays.stream(InetAddress.getAllByName(dialled.host()))
                    .map(ip -> new EquivalentAddressGroup(over(new InetSocketAddress(ip, dialled.port())))).toList();
            told.onResult(ResolutionResult.newBuilder().setAddressesOrError(StatusOr.fromValue(found)).build());
        } catch (UnknownHostException e) {
            told.onError(Status.UNAVAILABLE.withDescription("cannot resolve the host").withCause(e));
        } finally {
            resolving = false;
        }
    }

    private SocketAddress over(InetSocketAddress socket) {
        if (!way.isDetour()) {
            return socket;
        }
        String name = way.node().matches("[a-z0-9-]+") ? way.node() + ".keelstate.invalid"
                : HexFormat.of().formatHex(way.node().getBytes(StandardCharsets.UTF_8)) + ".keelstate-hex.invalid";
        return HttpConnectProxiedSocketAddress.newBuilder().setProxyAddress(socket)
                .setTargetAddress(InetSocketAddress.createUnresolved(name, target.port())).build();
    }
}
