package io.keelstate.flink.internal.cluster;

import io.keelstate.client.BranchedState;
import io.keelstate.client.ClusterInfo;
import io.keelstate.client.Codecs;
import io.keelstate.client.Holder;
import io.keelstate.client.KeyGroups;
import io.keelstate.client.Keyspace;
import io.keelstate.client.Partition;
import java.nio.ByteBuffer;
import java.util.List;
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

    public Partition partition(Placement placement, int group) {
        Placement.Lineage lineage = placement.lineage(group);
        return state.partition(key(lineage, group), namespace(lineage, group));
    }

    /** The branches and marks of one of a job's key groups. */
    public CompletableFuture<List<Holder<Integer>>> holders(Placement.Lineage lineage, int group) {
        return state.holders(key(lineage, group), namespace(lineage, group));
    }

    /** Flink's key groups are spread evenly and in order over the cluster's, so a subtask talks to few shards. */
    private int key(Placement.Lineage lineage, int group) {
        int[] keys = KEYS.computeIfAbsent(cluster.keyGroups(), KeyGroups::int32KeyPerGroup);
        return keys[group * keys.length / lineage.maxParallelism() % keys.length];
    }

    private static byte[] namespace(Placement.Lineage lineage, int group) {
        return ByteBuffer.allocate(Long.BYTES + Short.BYTES).putLong(lineage.id()).putShort((short) group).array();
    }
}
