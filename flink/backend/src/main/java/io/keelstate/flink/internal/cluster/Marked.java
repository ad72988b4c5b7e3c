package io.keelstate.flink.internal.cluster;

import io.keelstate.flink.internal.cache.RowSource;
import java.nio.ByteBuffer;
import java.util.BitSet;
import java.util.HashMap;
import java.util.Map;
import java.util.SortedMap;
import java.util.concurrent.CompletableFuture;

/**
 * A mark and what it takes to continue from it.
 *
 * @param groups the key groups that have a partition, each with the number of chunks of its large values by key
 * @param withLongKeys those of them that may have a key that {@link LongKeys} has cut
 */
public record Marked(Mark mark, SortedMap<Integer, Map<ByteBuffer, Integer>> groups, BitSet withLongKeys) {
    public RowSource reader(Connection connection, Application application) {
        return new LongKeys(new PartitionReader(connection, group -> groups.containsKey(group)
                ? CompletableFuture.completedFuture(application.partition(mark.placement(), group).mark(mark.id()))
                : null));
    }

    /** Leaves out the key groups whose long keys have all been deleted, so that an older jar can restore the mark. */
    CompletableFuture<Marked> narrowed(Connection connection, Application application) {
        RowSource rows = reader(connection, application);
        Map<Integer, CompletableFuture<Boolean>> answers = new HashMap<>();
        withLongKeys.stream().forEach(group -> answers.put(group, LongKeys.anyIn(rows, group)));
        return CompletableFuture.allOf(answers.values().toArray(CompletableFuture<?>[]::new)).thenApply(done -> {
            BitSet left = new BitSet();
            answers.forEach((group, any) -> left.set(group, any.join()));
            return new Marked(mark, groups, left);
        });
    }
}
