package io.keelstate.client.internal;

import io.grpc.netty.shaded.io.grpc.netty.GrpcSslContexts;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContext;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslContextBuilder;
import io.grpc.netty.shaded.io.netty.handler.ssl.SslProvider;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import javax.annotation.Nullable;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** A directory written by keelctl certs client. */
final class Certificates {
    private static final Logger LOG = LoggerFactory.getLogger(Certificates.class);
    private static final int FILE_BYTES = 1 << 20;

    private final Path dir;
    private final Map<String, SslContext> contexts = new HashMap<>();
    private List<String> files = List.of();
    /** The revocation list that is in force, or null. */
    @Nullable
    private byte[] list;
    private volatile Trust trust = new Trust(List.of(), Revoked.NONE);
    private List<String> logged = List.of();

    Certificates(Path dir) {
        this.dir = dir;
        try {
            loadKeys();
            loadRevoked();
            trust.checkNotRevoked(Pem.certificates("tls.crt", files.get(1))[0]);
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            throw unreadable(e).exception();
        }
    }

    private Failure unreadable(Exception e) {
        return Failure.of("unauthenticated", "the certificates in " + dir + " cannot be read: "
                + Failure.printable(e.toString())
                + "; give a directory written by keelctl certs client, or one with the same files in PEM");
    }

    /** Any thread may call this. */
    Trust trust() {
        return trust;
    }

    /** Returns the same context for an address until the files change. */
    SslContext current(Address address) {
        reload();
        return contexts.computeIfAbsent(address.host(), host -> {
            try {
                return build(files, host);
            } catch (IOException | GeneralSecurityException e) {
                throw unreadable(e).exception();
            }
        });
    }

    /** Reads the revocation list by itself, so that no other file can hold it up. */
    void reload() {
        List<String> problems = new ArrayList<>();
        try {
            loadKeys();
        } catch (IOException | GeneralSecurityException | IllegalArgumentException e) {
            problems.add(e.toString());
        }
        try {
            loadRevoked();
        } catch (IOException e) {
            problems.add(e.toString());
        }
        if (!problems.isEmpty() && !problems.equals(logged)) {
            LOG.warn("Files in {} cannot be read; the previous ones stay in use: {}", dir, String.join("; ", problems));
        }
        logged = problems;
    }

    private void loadKeys() throws IOException, GeneralSecurityException {
        List<String> read = new ArrayList<>();
        for (String name : List.of("ca.crt", "tls.crt", "tls.key")) {
            read.add(new String(read(name), StandardCharsets.ISO_8859_1));
        }
        if (!read.equals(files)) {
            build(read, ""); // proves them usable
            trust = new Trust(List.of(Pem.certificates("ca.crt", read.get(0))), trust.revoked());
            contexts.clear();
            files = read;
        }
    }

    private void loadRevoked() throws IOException {
        byte[] read;
        try {
            read = read(Revoked.FILE);
        } catch (NoSuchFileException e) {
            read = null;
        }
        if (!Arrays.equals(read, list)) {
            trust = new Trust(trust.authorities(), read == null ? Revoked.NONE : Revoked.parse(read));
            list = read;
        }
    }

    private byte[] read(String name) throws IOException {
        Path file = dir.resolve(name);
        if (Files.size(file) > FILE_BYTES || !Files.isRegularFile(file)) {
            throw new IOException(name + " is not a regular file of at most 1 MiB");
        }
        return Files.readAllBytes(file);
    }

    private SslContext build(List<String> texts, String host) throws IOException, GeneralSecurityException {
        X509Certificate[] authorities = Pem.certificates("ca.crt", texts.get(0));
        X509Certificate[] own = Pem.certificates("tls.crt", texts.get(1));
        // The native TLS library of gRPC lacks Ed25519.
        boolean edwards = Stream.concat(Arrays.stream(authorities), Arrays.stream(own))
                .anyMatch(certificate -> certificate.getPublicKey().getAlgorithm().startsWith("Ed"));
        SslContextBuilder builder = edwards ? GrpcSslContexts.configure(SslContextBuilder.forClient(), SslProvider.JDK)
                : GrpcSslContexts.forClient();
        builder.protocols("TLSv1.3").keyManager(Pem.privateKey(texts.get(2), own[0].getPublicKey()), own);
        return builder.trustManager(new Handshakes(this::trust, host)).build();
    }
}
