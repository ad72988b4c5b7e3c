package io.keelstate.client.internal;

import io.grpc.EquivalentAddressGroup;
import io.grpc.NameResolver;
import io.grpc.Status;
import io.grpc.StatusOr;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.URI;
import java.net.UnknownHostException;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Executor;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.X509ExtendedTrustManager;
import javax.net.ssl.X509TrustManager;

/** Resolves and verifies a host whose name has a '_', which gRPC and the JDK refuse to do. */
final class UnderscoreHost {
    private static final String SCHEME = "keelstate";
    /** The type of a DNS name among a certificate's alternative names. */
    private static final Integer DNS_NAME = 2;

    private UnderscoreHost() {
    }

    @SuppressWarnings("deprecation") // the alternative is gRPC's registry, which the whole JVM shares
    static NettyChannelBuilder channel(Address address) {
        return NettyChannelBuilder.forTarget(SCHEME + ":///node").nameResolverFactory(new NameResolver.Factory() {
            @Override
            public NameResolver newNameResolver(URI target, NameResolver.Args args) {
                return new Resolver(address, args.getOffloadExecutor());
            }

            @Override
            public String getDefaultScheme() {
                return SCHEME;
            }
        });
    }

    private static final class Resolver extends NameResolver {
        private final Address address;
        private final Executor lookups;
        private volatile Listener2 listener;

        Resolver(Address address, Executor lookups) {
            this.address = address;
            this.lookups = lookups;
        }

        @Override
        public String getServiceAuthority() {
            return address.standardHost() + ":" + address.port();
        }

        @Override
        public void start(Listener2 first) {
            listener = first;
            refresh();
        }

        @Override
        public void refresh() {
            lookups.execute(() -> {
                try {
                    List<EquivalentAddressGroup> found = Arrays.stream(InetAddress.getAllByName(address.host()))
                            .map(ip -> new EquivalentAddressGroup(new InetSocketAddress(ip, address.port()))).toList();
                    listener.onResult(
                            ResolutionResult.newBuilder().setAddressesOrError(StatusOr.fromValue(found)).build());
                } catch (UnknownHostException e) {
                    listener.onError(Status.UNAVAILABLE.withDescription("cannot resolve the host").withCause(e));
                }
            });
        }

        @Override
        public void shutdown() {
            // A lookup that is under way ends by itself.
        }
    }

    /** Trusts a server whose chain the authorities accept and whose certificate names the host. */
    static final class Trust extends X509ExtendedTrustManager {
        private final X509TrustManager authorities;
        private final String host;

        Trust(X509TrustManager authorities, String host) {
            this.authorities = authorities;
            this.host = host.replaceFirst("\\.$", "");
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type) throws CertificateException {
            authorities.checkServerTrusted(chain, type);
            String wildcard = host.replaceFirst("^[^.]+(?=\\.)", "*");
            for (List<?> name : Objects.requireNonNullElse(chain[0].getSubjectAlternativeNames(), List.<List<?>>of())) {
                if (DNS_NAME.equals(name.get(0)) && name.get(1) instanceof String dns
                        && (dns.equalsIgnoreCase(host) || dns.equalsIgnoreCase(wildcard))) {
                    return;
                }
            }
            throw new CertificateException("it does not name " + host);
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type, Socket over) throws CertificateException {
            checkServerTrusted(chain, type);
        }

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String type, SSLEngine by) throws CertificateException {
            checkServerTrusted(chain, type);
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type) throws CertificateException {
            throw new CertificateException("a client has no clients");
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type, Socket over) throws CertificateException {
            checkClientTrusted(chain, type);
        }

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String type, SSLEngine by) throws CertificateException {
            checkClientTrusted(chain, type);
        }

        @Override
        public X509Certificate[] getAcceptedIssuers() {
            return authorities.getAcceptedIssuers();
        }
    }
}
