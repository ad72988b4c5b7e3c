package io.keelstate.client;

import static io.keelstate.client.Support.fails;
import static io.keelstate.client.Support.refuses;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.client.testing.Ports;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Supplier;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

class OutageTest {
    private static ListState<String, Integer> declare(KeelClient client) {
        return client.keyspace("outage", Codecs.STRING).declareList("list", Codecs.INT32).join();
    }

    /** Repeats a harmless call, which a busy machine may fail within a short timeout. */
    private static <T> T eventually(Supplier<CompletableFuture<T>> call) {
        AtomicReference<T> result = new AtomicReference<>();
        Support.await("a call to succeed", () -> call.get().thenAccept(result::set).handle((none, thrown) -> thrown == null).join());
        return result.get();
    }

    @Test
    void badSettingsAreRefused() {
        for (String bad : List.of("", "host", "host:0", "host:70000", "http://host:1", "::1:7401", "a b:1", "me@host:1",
                "host:1/x")) {
            refuses("invalid_argument", "host:port", () -> KeelClient.builder().endpoints(List.of(bad)));
        }
        KeelClient.builder().endpoints(List.of("[::1]:7401", "localhost:7401")).build().close();
        refuses("invalid_argument", "at least one node", () -> KeelClient.builder().build());
        refuses("invalid_argument", "sessionLease", () -> KeelClient.builder().sessionLease(Duration.ofMillis(999)));
        refuses("invalid_argument", "timeout", () -> KeelClient.builder().timeout(Duration.ZERO));
        refuses("invalid_argument", "maxPendingBytes", () -> KeelClient.builder().maxPendingBytes(0));
    }

    @Test
    void anUnreachableEndpointIsNamedOrSkipped() {
        String nobody = Ports.freeAddress();
        try (KeelClient client = Support.builder(List.of(nobody)).timeout(Duration.ofMillis(200)).build()) {
            Keyspace<String> space = client.keyspace("any", Codecs.STRING);
            Support.await("a refused connection", () -> fails("deadline", "", space.declareBranched("b")).getMessage()
                    .contains("last failure: unavailable: " + nobody));
            assertEquals(Outcome.NOT_APPLIED, fails("deadline", nobody, client.cluster()).outcome());
        }
        try (KeelClient client = Support.builder(List.of(nobody, LocalCluster.shared().endpoints().get(0))).build()) {
            assertEquals(128, client.cluster().join().keyGroups());
        }
    }

    // F88
    @Test
    void aClusterThatIsReplacedOnOnlySomeAddressesIsNamedAsAnother() {
        try (LocalCluster cluster = LocalCluster.start(1, 1)) {
            String node = cluster.endpoints().get(0);
            String nobody = Ports.freeAddress();
            try (KeelClient most = Support.builder(List.of(nobody, node, node.replace("127.0.0.1", "localhost")))
                    .timeout(Duration.ofDays(1)).build();
                    KeelClient half = Support.builder(List.of(nobody, node)).timeout(Duration.ofSeconds(2)).build()) {
                most.cluster().join();
                eventually(half::cluster);
                cluster.replace();
                fails("identity_mismatch", "", most.cluster());
                Support.await("the other cluster to be named",
                        () -> Support.failure(half.cluster()).reason().equals("identity_mismatch"));
            }
        }
    }

    // F89
    @Test
    void theProxyOfTheJvmIsNotUsed() {
        List<String> endpoints = LocalCluster.shared().endpoints();
        Map<String, String> proxy = Map.of("https.proxyHost", "127.0.0.1", "http.nonProxyHosts", "",
                "https.proxyPort", Ports.freeAddress().split(":")[1]);
        proxy.forEach(System::setProperty);
        try (KeelClient client = Support.builder(endpoints).build()) {
            assertEquals(128, client.cluster().join().keyGroups());
        } finally {
            proxy.keySet().forEach(System::clearProperty);
        }
    }

    @Test
    void closeFailsOpenAndLaterCalls() {
        KeelClient client = Support.builder(List.of(Ports.freeAddress())).build();
        CompletableFuture<?> info = client.cluster();
        CompletableFuture<?> declared = client.keyspace("any", Codecs.STRING).declareBranched("b");
        client.close();
        client.close();
        List.of(info, declared, client.cluster(), client.write(List.of())).forEach(call -> fails("closed", "", call));
    }

    @Test
    @Tag("slow")
    void aTimeoutTellsWhetherTheWriteMayApply() {
        try (LocalCluster cluster = LocalCluster.start(1, 1);
                KeelClient patient = Support.connect(cluster);
                KeelClient client = Support.builder(cluster.endpoints()).timeout(Duration.ofSeconds(1)).build()) {
            ListState<String, Integer> seen = declare(patient);
            ListState<String, Integer> list = eventually(() -> client.keyspace("outage", Codecs.STRING).openList("list", Codecs.INT32));
            eventually(() -> list.clear("other"));
            Support.await("earlier writes", () -> client.pendingBytes() == 0);

            cluster.pause(0);
            CompletableFuture<?> read = list.get("k");
            KeelException doubt = fails("deadline", cluster.endpoints().get(0), list.add("k", 1));
            assertEquals(Outcome.UNKNOWN, doubt.outcome());
            assertEquals(Outcome.NOT_APPLIED, fails("deadline", cluster.endpoints().get(0), read).outcome());
            cluster.kill(0);
            Support.await("the client to notice", () -> Support.failure(list.get("k")).getMessage().contains("unavailable"));
            assertEquals(Outcome.NOT_APPLIED, fails("deadline", cluster.endpoints().get(0), list.add("k", 2)).outcome());

            cluster.restart(0);
            Support.await("the write in doubt", () -> client.pendingBytes() == 0);
            assertEquals(List.of(1), seen.get("k").join());
        }
    }

    @Test
    @Tag("slow")
    void writersWaitForRoomAndAnotherClusterIsRefused() {
        try (LocalCluster cluster = LocalCluster.start(1, 1);
                KeelClient client = Support.builder(cluster.endpoints()).maxPendingBytes(10_000).build()) {
            ListState<String, Integer> list = declare(client);
            cluster.pause(0);
            int written = 0;
            CompletableFuture<Void> last = null;
            while (client.room().isDone()) {
                last = list.add("k", written++);
            }
            CompletableFuture<Void> room = client.room();
            assertFalse(room.isDone());
            assertTrue(client.pendingBytes() >= 10_000 && client.pendingBytes() < 11_000, "pending: " + client.pendingBytes());
            cluster.resume(0);
            room.join();
            last.join();
            assertEquals(written, list.get("k").join().size());

            cluster.replace();
            try (KeelClient other = Support.connect(cluster)) {
                ListState<String, Integer> alike = declare(other);
                alike.add("k", -1).join();
                fails("identity_mismatch", cluster.endpoints().get(0), list.add("k", -2));
                fails("identity_mismatch", "", list.get("k"));
                fails("identity_mismatch", "", client.cluster());
                assertEquals(List.of(-1), alike.get("k").join());
            }
        }
    }
}
