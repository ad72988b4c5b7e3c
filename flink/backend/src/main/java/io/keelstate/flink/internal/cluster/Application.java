package io.keelstate.flink.internal.cluster;

import io.keelstate.client.BranchedState;
import io.keelstate.client.ClusterInfo;
import io.keelstate.client.Codecs;
import io.keelstate.client.KeyGroups;
import io.keelstate.client.Keyspace;
import io.keelstate.client.Partition;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/** The branched state that holds the state of jobs. */
public record Application(ClusterInfo cluster, BranchedState<Integer> state) {
    private static final Map<Integer, int[]> KEYS = new ConcurrentHashMap<>();

    public static CompletableFuture<Application> declare(Connection connection, String keyspace, String name) {
        // The client throws at once for a bad keyspace. That needs its explanation too.
        return connection.explained("opening the state " + keyspace + "/" + name, CompletableFuture.completedFuture(keyspace)
                .thenCompose(given -> of(connection, keyspace(connection, given).declareBranched(name))));
    }

    public static CompletableFuture<Application> open(Connection connection, String keyspace, String name) {
        return of(connection, keyspace(connection, keyspace).openBranched(name));
    }

    static Keyspace<Integer> keyspace(Connection connection, String name) {
        return connection.client().keyspace(name, Codecs.INT32);
    }

    private static CompletableFuture<Application> of(Connection connection, CompletableFuture<BranchedState<Integer>> state) {
        return state.thenCompose(found -> connection.client().cluster().thenApply(cluster -> {
            Homes.answered(connection.target(), cluster.id());
            return new Application(cluster, found);
        }));
    }

    /** Flink's key groups are spread evenly and in order over the cluster's, so a subtask talks to few shards. */
    public Partition partition(Placement placement, int group) {
        int[] keys = KEYS.computeIfAbsent(cluster.keyGroups(), KeyGroups::int32KeyPerGroup);
        Placement.Lineage lineage = placement.lineage(group);
        byte[] namespace = ByteBuffer.allocate(Long.BYTES + Short.BYTES).putLong(lineage.id()).putShort((short) group).array();
        return state.partition(keys[group * keys.length / lineage.maxParallelism() % keys.length], namespace);
    }
}
