package io.keelstate.flink.internal.cluster;

import io.keelstate.flink.internal.cache.RowSource;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.SortedMap;
import java.util.concurrent.CompletableFuture;
import org.apache.flink.runtime.state.KeyGroupRange;

/**
 * A mark and what it takes to continue from it.
 *
 * @param groups the key groups that have a partition, each with the number of chunks of its large values by key
 * @param withLongKeys those of them that may have a key that {@link LongKeys} has cut
 */
public record Marked(Mark mark, SortedMap<Integer, Map<ByteBuffer, Integer>> groups, BitSet withLongKeys) {
    /** Bounds a list of placements, since each repeats the names. */
    private static final int GROUPS_PER_PLACEMENT = 16;

    public BitSet used() {
        BitSet used = new BitSet();
        groups.keySet().forEach(used::set);
        return used;
    }

    public MarkFile file() {
        return new MarkFile(mark, used());
    }

    /** Placements that have all its partitions. They span unused key groups only if they would be too many. */
    public List<Placement> placements() {
        int all = mark.placement().range().getNumberOfKeyGroups();
        int most = Math.max(GROUPS_PER_PLACEMENT, all / GROUPS_PER_PLACEMENT);
        for (int step = 1; ; step *= 2) {
            List<KeyGroupRange> runs = new ArrayList<>();
            for (int group : groups.keySet()) {
                boolean joins = !runs.isEmpty() && group - runs.get(runs.size() - 1).getEndKeyGroup() <= step;
                runs.add(KeyGroupRange.of(joins ? runs.remove(runs.size() - 1).getStartKeyGroup() : group, group));
            }
            if (runs.size() <= most) {
                return runs.stream().map(mark.placement()::within).toList();
            }
        }
    }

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
