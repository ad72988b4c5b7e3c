package io.keelstate.client;

import static io.keelstate.client.Support.fails;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.keelstate.client.testing.LocalCluster;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class ListenerTest {
    @Test
    void callsErrorsAndThrottlingAreCounted() {
        Sums sums = new Sums();
        try (KeelClient client = Support.builder(LocalCluster.shared().endpoints()).metrics(sums).build()) {
            Keyspace<String> space = client.keyspace("measured", Codecs.STRING);
            ValueState<String, byte[]> state = space.declareValue("v", Codecs.BYTES).join();
            client.write(List.of(state.setOp("a", new byte[1]), state.setOp("b", new byte[1]))).join();
            fails("precondition_failed", "",
                    client.writeAtomically(List.of(state.ifAbsent("a")), List.of(state.clearOp("a"))));
            state.get("a").join();
            space.declareBranched("b").join().holders().join();
            Map.of("calls{operation=write}", 2, "calls{operation=read}", 1, "calls{operation=scan}", 1, "errors", 1,
                    "errors{operation=write, reason=precondition_failed}", 1)
                    .forEach((series, count) -> Support.await(series, () -> sums.of(series) == count));
            assertTrue(sums.of("calls{operation=control}") >= 3 && sums.of("call.duration{operation=read}") > 0);

            LocalCluster.shared().keelctl("quota", "set", "measured", "--mutations-per-second", "100");
            Support.await("a pause", () -> {
                client.write(Collections.nCopies(50, state.clearOp("a"))).join();
                return sums.of("throttled{cause=quota}") > 0;
            });
            assertTrue(sums.of("retries{operation=write, reason=overloaded}") > 0);
        }
    }
}
