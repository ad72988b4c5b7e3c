package io.keelstate.client.internal;

import static io.keelstate.client.testing.OpenSsl.openssl;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keelstate.client.testing.LocalCluster;
import java.io.IOException;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

class TrustTest {
    private static final String HEADER = "keelstate-revoked 1\n";
    private static final String NODE = "URI:keelstate://node,DNS:*.db,IP:::1";

    @TempDir
    static Path authority;
    @TempDir
    Path dir;

    @BeforeAll
    static void createAuthority() {
        LocalCluster.shared().keelctl("certs", "init", "--certs-dir", authority.toString());
    }

    @Test
    void theGoldenListRevokesItsEntriesOnly() throws Exception {
        Path golden = Path.of("../../internal/net/certs/testdata/golden/v1/revoked.txt");
        Revoked list = Revoked.parse(Files.readAllBytes(golden));
        List.of("ann", "Billing Service").forEach(name -> refused("its name", () -> list.check(name, BigInteger.ONE)));
        List.of(0xa1b2c, 0xff10).forEach(n -> refused("its serial", () -> list.check("bob", BigInteger.valueOf(n))));
        list.check("Ann", BigInteger.ONE);
    }

    /** Each character stands for a byte. */
    static Stream<String> lists() {
        Stream<String> entries = Stream.of("name n1", "name\tn1", " name \t n1\302\240\r", "name \"n1\"", "name 'n1'",
                "name \"\\x6e\\061\"", "name \"\\u006e\\U00000031\"", "name \"n1\\n\"", "name \"\\ud800\"", "name `n1`",
                "name \"\\400\"", "name \"\\'\"", "name \"\\U00110000\"", "name \"\"", "name \"", "name \"n1\\\"",
                "name \"n\"1\"", "name n1 # lost", "name", "Name n1", "name n\377", "name \"n\377\"", "# \377",
                "name n1\037", "name n\342\200\2131", "name \360\237\220\200", "#\rname n1", "serial 0:a", "serial :",
                "serial -1", "serial 0x1", "serial " + "f".repeat(64), "serial " + "0".repeat(65), HEADER);
        return Stream.concat(entries.map(HEADER::concat), Stream.of("", "# none", "name n1", "keelstate-revoked 2",
                "keelstate-revoked", "\357\273\277# first\r\n\r\nkeelstate-revoked\t1\r\nname n1"));
    }

    @ParameterizedTest(name = "{index}")
    @MethodSource("lists")
    void aListMeansWhatItMeansToKeelctl(String text) throws Exception {
        byte[] bytes = text.getBytes(StandardCharsets.ISO_8859_1);
        Path file = Files.write(authority.resolve(Revoked.FILE), bytes);
        try {
            LocalCluster.shared().keelctl("certs", "revoke", "n1", "--certs-dir", authority.toString());
        } catch (IllegalStateException e) {
            assertThrows(IOException.class, () -> Revoked.parse(bytes), e.getMessage());
            return;
        }
        if (Files.size(file) == bytes.length) { // keelctl adds no entry that it finds
            refused("its name", () -> Revoked.parse(bytes).check("n1", BigInteger.ONE));
        } else {
            Revoked.parse(bytes).check("n1", BigInteger.ONE);
        }
    }

    @Test
    void onlyAValidNodeAtItsHostIsTrusted() throws Exception {
        openssl(dir, "ecparam -name prime256v1 -genkey -out ca.key");
        openssl(dir, "ecparam -name prime256v1 -genkey -out key");
        openssl(dir, "req -x509 -key ca.key -subj /CN=ca -days 1 -out ca.crt");
        Trust trust = new Trust(read("ca.crt"), Revoked.NONE);
        List<X509Certificate> node = issue(NODE, "-days 2");
        assertEquals(trust.authorities().get(0).getNotAfter().toInstant(), trust.verify(node, "A_1.db."));
        trust.verify(node, "0:0::1");
        List.of("n1", "db", "a.b.db", "::2").forEach(host -> refused("does not name", () -> trust.verify(node, host)));
        for (String names : List.of("IP:::1", "IP:::1,URI:keelstate://admin", NODE + ",URI:keelstate://read/a")) {
            refused("node role", () -> trust.verify(issue(names, "-days 1"), "::1"));
        }
        refused("serverAuth", () -> trust.verify(issue(NODE + "\nextendedKeyUsage=clientAuth", "-days 1"), "::1"));
        refused("SHA-1", () -> trust.verify(issue(NODE, "-sha1"), "::1"));

        openssl(dir, "x509 -in ca.crt -key ca.key -days 0 -out old.crt");
        refused("ca.crt has expired", () -> new Trust(read("old.crt"), Revoked.NONE).verify(node, "::1"));
        String whole = Files.readString(dir.resolve("ca.crt"));
        refused("incomplete", () -> Pem.certificates("ca.crt", whole + whole.substring(0, 100)));
    }

    @Test
    void theNameConstraintsOfARootApply() throws Exception {
        openssl(dir, "ecparam -name prime256v1 -genkey -out ca.key");
        openssl(dir, "ecparam -name prime256v1 -genkey -out key");
        openssl(dir, "req -x509 -key ca.key -subj /CN=ca -days 1 -out ca.crt"
                + " -addext nameConstraints=permitted;DNS:db,excluded;IP:10.0.0.0/255.0.0.0");
        Trust trust = new Trust(read("ca.crt"), Revoked.NONE);
        trust.verify(issue(NODE + ",DNS:a_1.db,IP:127.0.0.1", "-days 1"), "a.db");
        trust.verify(issue("URI:keelstate://node,IP:::1", "-days 1"), "::1");
        for (String outside : List.of(",DNS:a.web", ",IP:10.1.2.3")) {
            refused("name constraints", () -> trust.verify(issue(NODE + outside, "-days 1"), "a.db"));
        }
    }

    private List<X509Certificate> issue(String names, String flags) throws Exception {
        Files.writeString(dir.resolve("extensions"), "subjectAltName=" + names + "\n");
        openssl(dir, "req -new -key key -subj /CN=n1 -out csr");
        openssl(dir, "x509 -req -in csr -CA ca.crt -CAkey ca.key -extfile extensions -out tls.crt " + flags);
        return read("tls.crt");
    }

    private List<X509Certificate> read(String name) throws Exception {
        return List.of(Pem.certificates(name, Files.readString(dir.resolve(name))));
    }

    private static void refused(String why, Executable check) {
        String message = assertThrows(CertificateException.class, check).getMessage();
        assertTrue(message.contains(why), message);
    }
}
