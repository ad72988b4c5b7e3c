package io.keelstate.client.internal;

import io.grpc.netty.shaded.io.grpc.netty.GrpcSslContexts;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContext;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContextBuilder;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslProvider;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** A directory written by keelctl certs client. */
final class Certificates {
    private static final Logger LOG = LoggerFactory.getLogger(Certificates.class);
    /** Stands for all hosts that the JDK verifies. */
    private static final String ANY_HOST = "";

    private final Path dir;
    private List<String> files = List.of();
    private Map<String, SslContext> contexts = Map.of();

    Certificates(Path dir) {
        this.dir = dir;
        try {
            load();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            throw unreadable(e).exception();
        }
    }

    private Failure unreadable(Exception e) {
        return Failure.of("unauthenticated", "the certificates in " + dir + " cannot be read: " + e
                + "; give a directory written by keelctl certs client, or one with the same files in PEM");
    }

    /** Returns the same context for an address until the files change. */
    SslContext current(Address address) {
        try {
            load();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            LOG.warn("The certificates in {} cannot be read; the previous ones stay in use: {}", dir, e.toString());
        }
        return contexts.computeIfAbsent(address.isStandard() ? ANY_HOST : address.host(), host -> {
            try {
                return build(files, host);
            } catch (IOException | GeneralSecurityException e) {
                throw unreadable(e).exception();
            }
        });
    }

    private void load() throws IOException, GeneralSecurityException {
        List<String> read = new ArrayList<>();
        for (String name : List.of("ca.crt", "tls.crt", "tls.key")) {
            read.add(Files.readString(dir.resolve(name), StandardCharsets.ISO_8859_1));
        }
        if (!read.equals(files)) {
            contexts = new HashMap<>(Map.of(ANY_HOST, build(read, ANY_HOST)));
            files = read;
        }
    }

    private static SslContext build(List<String> files, String host) throws IOException, GeneralSecurityException {
        X509Certificate[] authorities = Pem.certificates("ca.crt", files.get(0));
        X509Certificate[] own = Pem.certificates("tls.crt", files.get(1));
        // The native TLS library of gRPC lacks Ed25519.
        boolean edwards = Stream.concat(Arrays.stream(authorities), Arrays.stream(own))
                .anyMatch(certificate -> certificate.getPublicKey().getAlgorithm().startsWith("Ed"));
        SslContextBuilder builder = edwards ? GrpcSslContexts.configure(SslContextBuilder.forClient(), SslProvider.JDK)
                : GrpcSslContexts.forClient();
        builder.protocols("TLSv1.3").keyManager(Pem.privateKey(files.get(2), own[0].getPublicKey()), own);
        return (host.equals(ANY_HOST) ? builder.trustManager(authorities)
                : builder.trustManager(new UnderscoreHost.Trust(trustIn(authorities), host))).build();
    }

    private static X509TrustManager trustIn(X509Certificate[] authorities)
            throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        for (X509Certificate authority : authorities) {
            store.setCertificateEntry(String.valueOf(store.size()), authority);
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return (X509TrustManager) factory.getTrustManagers()[0];
    }
}
