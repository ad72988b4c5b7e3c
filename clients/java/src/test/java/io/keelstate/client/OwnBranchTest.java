package io.keelstate.client;

import static io.keelstate.client.Support.bytes;
import static io.keelstate.client.Support.text;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.keelstate.client.testing.LocalCluster;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

@Tag("slow")
class OwnBranchTest {
    private static final byte[] KEY = bytes("k");

    private KeelClient client;
    private List<Partition> partitions;
    private int round;

    private void readsSeeTheLastWrite() {
        List<CompletableFuture<List<byte[]>>> reads = partitions.stream().map(partition -> partition.ownBranch("b").get(List.of(KEY))).toList();
        reads.forEach(read -> assertEquals("round " + round, text(read.join().get(0))));
    }

    private void writeAndRead() {
        List<Row> rows = List.of(new Row(KEY, bytes("round " + ++round)));
        client.write(partitions.stream().map(partition -> partition.write("b", rows)).toList()).join();
        readsSeeTheLastWrite();
    }

    private void writeAndReadDuring(Runnable change) {
        CompletableFuture<Void> done = CompletableFuture.runAsync(change);
        while (!done.isDone()) {
            writeAndRead();
        }
        done.join();
        writeAndRead();
    }

    @Test
    void readsSeeEveryWriteThroughASplitAMergeAndAFrozenLeader() {
        try (LocalCluster cluster = LocalCluster.start(3, 1); KeelClient connected = Support.connect(cluster)) {
            client = connected;
            BranchedState<Integer> state = client.keyspace("own", Codecs.INT32).declareBranched("branched").join();
            partitions = Arrays.stream(KeyGroups.int32KeyPerGroup(128)).mapToObj(key -> state.partition(key, null)).toList();
            client.write(partitions.stream().map(partition -> partition.open("b", null, "")).toList()).join();

            writeAndReadDuring(() -> cluster.keelctl("shard", "split", "1", "--yes"));
            List<String> halves = cluster.shards();
            writeAndReadDuring(() -> cluster.keelctl("shard", "merge", halves.get(0), halves.get(1), "--yes"));

            int leader = cluster.leaderOf(Long.parseLong(cluster.shards().get(0)));
            cluster.pause(leader);
            writeAndRead();
            cluster.resume(leader);
            readsSeeTheLastWrite();
        }
    }

    @Test
    void readsNeedNoQuorum() {
        try (LocalCluster cluster = LocalCluster.start(3, 1); KeelClient connected = Support.connect(cluster)) {
            client = connected;
            partitions = List.of(client.keyspace("own", Codecs.INT32).declareBranched("branched").join().partition(0, null));
            client.write(List.of(partitions.get(0).open("b", null, ""))).join();
            int leader;
            do {
                leader = cluster.leaderOf(1);
                writeAndRead();
            } while (leader != cluster.leaderOf(1));
            cluster.kill((leader + 1) % 3);
            cluster.kill((leader + 2) % 3);
            readsSeeTheLastWrite();
        }
    }
}
