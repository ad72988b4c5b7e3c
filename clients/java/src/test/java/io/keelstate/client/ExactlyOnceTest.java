package io.keelstate.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.keelstate.client.testing.LocalCluster;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("slow")
class ExactlyOnceTest {
    @Test
    void writesKeepTheirOrderWhenLeadersDieOrFreeze() {
        try (LocalCluster cluster = LocalCluster.start(3, 2)) {
            int first = cluster.leaderOf(1);
            // The only endpoint is the first to die.
            try (KeelClient client = Support.builder(List.of(cluster.endpoints().get(first))).build()) {
                Appender appender = new Appender(client, "leaders");
                cluster.kill(first);
                appender.awaitProgress();
                cluster.restart(first);
                cluster.awaitHealthy();

                int second = cluster.leaderOf(2);
                cluster.pause(second);
                appender.awaitProgress();
                cluster.resume(second);
                appender.awaitProgress();
                appender.stopAndVerify();
            }
        }
    }

    @Test
    void writesKeepTheirOrderThroughSplitsMergesAndARestart() {
        try (LocalCluster cluster = LocalCluster.start(1, 1); KeelClient client = Support.connect(cluster)) {
            BranchedState<Integer> state = client.keyspace("shards", Codecs.INT32).declareBranched("branched").join();
            List<Partition> partitions = Arrays.stream(KeyGroups.int32KeyPerGroup(128)).mapToObj(k -> state.partition(k, null)).toList();
            client.write(partitions.stream().map(partition -> partition.open("b", null, "")).toList()).join();
            Appender appender = new Appender(client, "shards");
            for (int i = 0; i < 2; i++) {
                cluster.keelctl("shard", "split", cluster.shards().get(i), "--yes");
                assertEquals(128, state.holders().join().size());
            }
            for (int i = 0; i < 2; i++) {
                List<String> ids = cluster.shards();
                cluster.keelctl("shard", "merge", ids.get(0), ids.get(1), "--yes");
                assertEquals(128, state.holders().join().size());
            }
            appender.awaitProgress();
            cluster.restart(0);
            appender.awaitProgress();
            appender.stopAndVerify();
            // The session has lasted, so its branches are still open.
            client.write(partitions.stream().map(partition -> partition.mark("b", "m", "", 0)).toList()).join();
        }
    }
}
