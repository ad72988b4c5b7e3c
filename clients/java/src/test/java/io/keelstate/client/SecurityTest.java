package io.keelstate.client;

import static io.keelstate.client.Support.fails;
import static io.keelstate.client.Support.refuses;
import static io.keelstate.client.testing.OpenSsl.openssl;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.keelstate.client.testing.LocalCluster;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class SecurityTest {
    private static LocalCluster cluster;

    @BeforeAll
    static void start() {
        cluster = LocalCluster.startWithTls(1, 1);
    }

    @AfterAll
    static void stop() {
        cluster.close();
    }

    private static KeelClient connect(Path certificates) {
        return Support.builder(cluster.endpoints()).tls(certificates).build();
    }

    private static CompletableFuture<ValueState<String, Long>> declare(KeelClient client, String keyspace) {
        return client.keyspace(keyspace, Codecs.STRING).declareValue("v", Codecs.INT64);
    }

    private static void copy(Path from, Path to, String... names) throws IOException {
        for (String name : names) {
            Files.copy(from.resolve(name), to.resolve(name), StandardCopyOption.REPLACE_EXISTING);
        }
    }

    @Test
    void rolesDecide() {
        try (KeelClient root = connect(cluster.clientCertificate("admin", "--admin"));
                KeelClient billing = connect(cluster.clientCertificate("billing", "--write", "orders", "--read", "prices"));
                KeelClient viewer = connect(cluster.clientCertificate("viewer", "--read", "prices"))) {
            declare(root, "prices").join().set("k", 5L).join();
            ValueState<String, Long> orders = declare(billing, "orders").join();
            ValueState<String, Long> prices = billing.keyspace("prices", Codecs.STRING).openValue("v", Codecs.INT64).join();
            assertEquals(Outcome.NOT_APPLIED, fails("permission_denied", "prices", prices.set("k", 6L)).outcome());
            orders.set("k", 1L).join();
            assertEquals(List.of(1L, 5L), List.of(orders.get("k").join(), prices.get("k").join()));
            fails("permission_denied", cluster.endpoints().get(0), declare(billing, "other"));
            fails("permission_denied", "", declare(viewer, "prices").join().set("k", 7L));
        }
    }

    @Test
    void aRenewedCertificateIsUsedAndALostRoleFailsOnlyItsReads(@TempDir Path old) throws IOException, CertificateException {
        Path dir = cluster.clientCertificate("renewing", "--write", "kept", "--write", "lost");
        copy(dir, old, "ca.crt", "tls.crt", "tls.key");
        try (KeelClient client = connect(dir); KeelClient stale = connect(old);
                InputStream pem = Files.newInputStream(old.resolve("tls.crt"))) {
            ValueState<String, Long> kept = declare(client, "kept").join();
            ValueState<String, Long> lost = declare(client, "lost").join();
            kept.set("k", 1L).join();
            cluster.clientCertificate("renewing", "--write", "kept");
            X509Certificate former = (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(pem);
            String revoked = "keelstate-revoked 1\nserial " + former.getSerialNumber().toString(16) + "\n";
            Path list = Files.writeString(dir.resolveSibling("list"), revoked);
            Files.move(list, dir.resolveSibling("n1").resolve("revoked.txt"));
            Support.await("the node to read its list", () -> stale.cluster().handle((info, thrown) -> thrown != null).join());
            fails("unauthenticated", "revoked", stale.cluster());

            kept.set("k", 2L).join();
            List<CompletableFuture<Long>> reads = Support.onClientThread(client,
                    () -> IntStream.range(0, 10).mapToObj(i -> (i == 5 ? lost : kept).get("k")).toList());
            fails("permission_denied", "lost", reads.get(5));
            IntStream.range(0, 10).filter(i -> i != 5).forEach(i -> assertEquals(2, reads.get(i).join()));
        }
    }

    @Test
    void aRevokedNodeIsRefusedAlsoOnOpenConnections() throws IOException {
        Path dir = cluster.clientCertificate("wary", "--admin");
        Path list = dir.resolve("revoked.txt");
        try (Log log = new Log(); KeelClient client = connect(dir)) {
            ValueState<String, Long> state = declare(client, "wary").join();
            state.set("k", 1L).join();
            Files.writeString(list, "keelstate-revoked 1\nname n1\n");
            Support.await("a refusal", () -> state.get("k").handle((value, thrown) -> thrown != null).join());
            assertEquals(Outcome.NOT_APPLIED, fails("unauthenticated", "revoked", state.set("k", 2L)).outcome());
            try (KeelClient fresh = connect(dir)) {
                fails("unauthenticated", "revoked by its name", fresh.cluster());
            }

            Files.writeString(list, "keelstate-revoked 1\nnonsense\n");
            log.await("line 2");
            fails("unauthenticated", "revoked", state.get("k"));
            refuses("unauthenticated", "line 2", () -> connect(dir));

            Files.delete(list);
            Support.await("trust", () -> state.get("k").handle((value, thrown) -> thrown == null).join());
            assertEquals(1, state.get("k").join());
        }
        Files.writeString(list, "keelstate-revoked 1\nname wary\n");
        refuses("unauthenticated", "revoked by its name", () -> connect(dir));
    }

    @Test
    void keysOfOtherToolsWork(@TempDir Path dir) throws Exception {
        Path model = cluster.clientCertificate("model", "--admin");
        copy(model, dir, "ca.crt");
        for (String making : List.of("ecparam -name secp384r1 -genkey -out tls.key",
                "genrsa -traditional -out tls.key 2048", "genpkey -algorithm ed25519 -out tls.key")) {
            openssl(dir, making);
            openssl(dir, "x509 -x509toreq -in " + model.resolve("tls.crt")
                    + " -key tls.key -copy_extensions copy -out csr");
            openssl(dir, "x509 -req -in csr -copy_extensions copy -CA ca.crt -CAkey "
                    + model.resolveSibling("ca.key") + " -out tls.crt");
            try (KeelClient client = connect(dir)) {
                declare(client, "keys").join().set("k", 1L).join();
            }
        }
        openssl(dir, "genpkey -algorithm ed25519 -aes128 -pass pass:secret -out tls.key");
        refuses("unauthenticated", "is encrypted", () -> connect(dir));
    }

    /** The test's JVM resolves these names by src/test/resources/hosts. */
    @Test
    void hostNamesMayHaveUnderscores() {
        String plainPort = LocalCluster.shared().endpoints().get(0).replaceAll(".*:", ":");
        try (KeelClient client = Support.builder(List.of("keel_node_1" + plainPort)).build()) {
            declare(client, "underscores").join().set("k", 1L).join();
        }
        Path certificates = cluster.clientCertificate("underscores", "--admin");
        String port = cluster.endpoints().get(0).replaceAll(".*:", ":");
        try (KeelClient named = Support.builder(List.of("keel_node_1" + port)).tls(certificates).build();
                KeelClient other = Support.builder(List.of("keel_node_2" + port)).tls(certificates).build()) {
            declare(named, "underscores").join().set("k", 1L).join();
            fails("unauthenticated", "does not name keel_node_2", other.cluster());
        }
    }

    @Test
    void aMismatchNamesItsCause(@TempDir Path dir) throws IOException {
        refuses("unauthenticated", "keelctl certs client", () -> connect(dir));
        Path good = cluster.clientCertificate("good", "--admin");
        try (KeelClient plain = Support.connect(cluster);
                KeelClient secure = Support.builder(LocalCluster.shared().endpoints()).tls(good).build()) {
            fails("unauthenticated", "requires TLS", declare(plain, "any"));
            fails("unauthenticated", "Builder.tls", declare(plain, "any"));
            fails("unauthenticated", "does not use TLS", declare(secure, "any"));
        }

        LocalCluster.shared().keelctl("certs", "init", "--certs-dir", dir.toString());
        LocalCluster.shared().keelctl("certs", "client", "stranger", "--admin", "--certs-dir", dir.toString());
        Path stranger = dir.resolve("stranger");
        try (KeelClient client = connect(stranger)) {
            fails("unauthenticated", "not trusted", client.cluster());
        }
        copy(good, stranger, "ca.crt");
        try (KeelClient client = connect(stranger)) {
            fails("unauthenticated", "certificate", client.cluster());
        }
    }
}
