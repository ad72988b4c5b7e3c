package io.keelstate.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.client.testing.Proxy;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** The shard map changes while some writes are applied without the client knowing, and others have not arrived. */
@Tag("slow")
class LostAnswersTest {
    private static final int LOW = KeyGroups.int32KeyPerGroup(128)[0];
    private static final int HIGH = KeyGroups.int32KeyPerGroup(128)[127];

    private final List<CompletableFuture<Void>> writes = new ArrayList<>();
    private KeelClient client;
    private ListState<Integer, Integer> list;
    private int next;

    private void appendToBoth() {
        for (int i = 0; i < 20; i++, next++) {
            writes.add(client.write(List.of(list.addOp(LOW, next), list.addOp(HIGH, next))));
        }
    }

    private CompletableFuture<Void> appendAtomically(int element) {
        return client.writeAtomically(List.of(), List.of(list.addOp(LOW, element), list.addOp(HIGH, element)));
    }

    /** Returns when the node has applied all writes so far. The observer connects after the loss has begun. */
    private void awaitApplied(LocalCluster cluster) {
        try (KeelClient observer = Support.connect(cluster)) {
            ListState<Integer, Integer> seen = observer.keyspace("lost", Codecs.INT32).openList("list", Codecs.INT32).join();
            Support.await("the writes", () -> seen.get(LOW).join().size() >= next && seen.get(HIGH).join().size() >= next);
        }
    }

    private void verify() {
        appendToBoth();
        Support.all(writes).join();
        assertEquals(IntStream.range(0, next).boxed().toList(), list.get(LOW).join());
        assertEquals(IntStream.range(0, next).boxed().toList(), list.get(HIGH).join());
    }

    @Test
    void eachWriteAppliesOnceAfterASplitAndAMerge() throws IOException {
        try (Proxy proxy = new Proxy(); LocalCluster cluster = LocalCluster.startBehind(proxy.address(), 1)) {
            proxy.forwardTo(cluster.endpoints().get(0));
            try (KeelClient connected = Support.builder(List.of(proxy.address())).build()) {
                client = connected;
                list = client.keyspace("lost", Codecs.INT32).declareList("list", Codecs.INT32).join();
                verify();

                proxy.loseAnswers();
                appendToBoth();
                writes.add(appendAtomically(next++)); // decided before the split, so it has its result
                awaitApplied(cluster);
                proxy.loseRequestsToo();
                appendToBoth();
                cluster.keelctl("shard", "split", "1", "--yes");
                CompletableFuture<Void> divided = appendAtomically(-1);
                appendToBoth();
                proxy.cut();
                assertEquals(Outcome.NOT_APPLIED, Support.fails("invalid_argument", "different shards", divided).outcome());
                verify();

                proxy.loseAnswers();
                appendToBoth();
                awaitApplied(cluster);
                proxy.loseRequestsToo();
                appendToBoth();
                cluster.keelctl("shard", "merge", "1", "2", "--yes");
                proxy.cut();
                verify();
            }
        }
    }
}
