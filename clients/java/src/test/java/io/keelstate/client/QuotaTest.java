package io.keelstate.client;

import static io.keelstate.client.Support.fails;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.keelstate.client.testing.LocalCluster;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("slow")
class QuotaTest {
    private static ListState<Integer, Integer> limited(KeelClient client, String keyspace) {
        LocalCluster.shared().keelctl("quota", "set", keyspace, "--mutations-per-second", "100");
        return client.keyspace(keyspace, Codecs.INT32).declareList("list", Codecs.INT32).join();
    }

    private static KeelClient.Builder builder() {
        return Support.builder(LocalCluster.shared().endpoints()).timeout(Duration.ofSeconds(5));
    }

    @Test
    void writesThatAdvanceOutlastTheTimeout() {
        try (KeelClient client = builder().build()) {
            ListState<Integer, Integer> list = limited(client, "advancing");
            List<Integer> all = IntStream.range(0, 900).boxed().toList();
            Support.all(all.stream().map(i -> list.add(0, i)).toList()).join();
            assertEquals(all, list.get(0).join());
        }
    }

    @Test
    void aCapFailsAWriteAtOnceAndLetsTheRemovalThrough() {
        LocalCluster.shared().keelctl("quota", "set", "capped", "--stored-bytes", "1B");
        try (KeelClient client = builder().timeout(Duration.ofHours(1)).build()) {
            ListState<Integer, Integer> list =
                    client.keyspace("capped", Codecs.INT32).declareList("list", Codecs.INT32).join();
            Support.await("the cap to hold", () -> list.add(0, 1).handle((none, thrown) -> thrown != null).join());
            assertEquals(Outcome.NOT_APPLIED, fails("quota_exceeded", "its cap is 1", list.add(0, 2)).outcome());
            list.update(0, List.of()).join();
            assertEquals(List.of(), list.get(0).join());
        }
    }

    @Test
    void aLongDebtFailsOnlyAClientThatDoesNotWaitForRates() {
        try (KeelClient hasty = builder().build(); KeelClient patient = builder().waitForQuotas().build()) {
            ListState<Integer, Integer> list = limited(hasty, "indebted");
            list.addAll(0, Collections.nCopies(100_000, 0)).join();
            CompletableFuture<Void> waiting = limited(patient, "indebted").add(0, 1);
            fails("deadline", "keelctl quota set", list.add(0, 2));
            fails("deadline", "keelctl quota set", list.add(0, 3));
            LocalCluster.shared().keelctl("quota", "set", "indebted", "--mutations-per-second", "none");
            waiting.join();
        }
    }
}
