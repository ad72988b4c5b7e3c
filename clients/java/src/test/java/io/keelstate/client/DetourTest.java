package io.keelstate.client;

import static io.keelstate.client.Support.fails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.client.testing.Proxy;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class DetourTest {
    private static void writeAndRead(KeelClient client) {
        ValueState<String, Long> state = client.keyspace("far", Codecs.STRING).declareValue("v", Codecs.INT64).join();
        state.set("k", 7L).join();
        assertEquals(7, state.get("k").join());
    }

    @Test
    @Tag("slow")
    void oneForwardedPortServesThroughAKillAndASplitUntilTheDirectWayWorks() throws IOException {
        try (LocalCluster cluster = LocalCluster.startHidden(3, 1); Proxy port = new Proxy(); Log log = new Log();
                KeelClient client = Support.builder(List.of(port.address()))
                        .tls(cluster.clientCertificate("job", "--write", "far", "--read", "prices")).build()) {
            int leader = cluster.leaderOf(1);
            port.forwardTo(cluster.endpoints().get((leader + 1) % 3));
            try (KeelClient owner = Support.builder(List.of(port.address()))
                    .tls(cluster.clientCertificate("owner", "--write", "prices")).build()) {
                owner.keyspace("prices", Codecs.STRING).declareValue("v", Codecs.INT64).join();
            }
            int earlier = log.lines("Taking a detour").size();
            BranchedState<Integer> branched = client.keyspace("far", Codecs.INT32).declareBranched("b").join();
            client.write(List.of(branched.partition(1, null).open("run", null, ""))).join();
            fails("permission_denied", "through " + port.address(),
                    client.keyspace("prices", Codecs.STRING).openValue("v", Codecs.INT64).join().set("k", 1L));

            Appender appender = new Appender(client, "far");
            cluster.keelctl("shard", "split", "1", "--yes");
            cluster.kill(leader);
            appender.awaitProgress();
            assertEquals(1, branched.holders().join().size());
            cluster.restart(leader);
            assertEquals(earlier + 1, log.lines("Taking a detour").size());

            cluster.reveal();
            log.await("The last detour has ended");
            Support.await("the detours to close under load", () -> port.connections() <= 1);
            appender.awaitProgress();
            appender.stopAndVerify();
        }
    }

    @ParameterizedTest
    @CsvSource({"Node_1, keel_node_1", "n1, [::ffff:127.0.0.1]"})
    void anyIdAndHostCanBeReached(String id, String host) throws IOException {
        try (Socket refusing = refusing(); Log log = new Log();
                LocalCluster cluster = LocalCluster.startAs(id, host + ":" + refusing.getLocalPort());
                KeelClient client = Support.builder(List.of(cluster.endpoints().get(0).replace("127.0.0.1",
                        "keel_node_1"))).tls(cluster.clientCertificate("job", "--write", "far")).build()) {
            writeAndRead(client);
            String line = log.await("detour to node " + id + " through keel_node_1:");
            assertTrue(line.contains(host + ":" + refusing.getLocalPort() + ": "), line);
        }
    }

    @Test
    void anotherClusterAtTheAdvertisedAddressIsPassedBy() {
        Sums sums = new Sums();
        try (LocalCluster cluster = LocalCluster.startBehind(LocalCluster.shared().endpoints().get(0), 1);
                KeelClient client = Support.builder(cluster.endpoints()).metrics(sums).build()) {
            writeAndRead(client);
            assertEquals(1, sums.of("detours"));
        }
        Support.await("the closed client's detour to end", () -> sums.of("detours") == 0);
    }

    @Test
    void errorsAndTheLogNameEveryEndpoint() throws IOException {
        try (Proxy silent = new Proxy(); Socket refusing = refusing(); Log log = new Log()) {
            List<String> endpoints = List.of(silent.address(), "127.0.0.1:" + refusing.getLocalPort());
            String both = endpoints.get(0) + ": no answer; " + endpoints.get(1) + ": io exception";
            try (KeelClient patient = Support.builder(endpoints).build()) {
                patient.cluster();
                Support.await("the first call of a client to name both", () -> {
                    try (KeelClient hasty = Support.builder(endpoints).timeout(Duration.ofMillis(200)).build()) {
                        return fails("deadline", "", hasty.clusterVersion()).getMessage().contains(both);
                    }
                });
                String line = log.await("waiting for the cluster");
                endpoints.forEach(endpoint -> assertTrue(line.contains(endpoint + ": "), line));
            }
        }
    }

    /** Holds a port without listening. */
    private static Socket refusing() throws IOException {
        Socket socket = new Socket();
        socket.bind(new InetSocketAddress("127.0.0.1", 0));
        return socket;
    }
}
