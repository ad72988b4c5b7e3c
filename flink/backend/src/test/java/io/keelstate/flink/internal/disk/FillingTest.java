package io.keelstate.flink.internal.disk;

import static io.keelstate.flink.internal.disk.Simulation.FIRST;
import static io.keelstate.flink.internal.disk.Simulation.GROUPS;
import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** When and in which order a tier copies, and what it gives up. */
class FillingTest {
    private static final int KEYS = 10;
    private static final int ROW_BYTES = 100;
    private static final int GROUP_BYTES = KEYS * ROW_BYTES;
    private static final int LAST = FIRST + GROUPS - 1;

    private static Simulation restored(Pace pace) {
        Simulation sim = new Simulation(pace);
        IntStream.rangeClosed(FIRST, LAST).forEach(group -> sim.tier.write(rows(group, ROW_BYTES)));
        sim.settle();
        return sim;
    }

    private static Map<Integer, List<Row>> rows(int group, int rowBytes) {
        return Map.of(group, IntStream.range(0, KEYS)
                .mapToObj(key -> new Row(new byte[] {(byte) key}, new byte[rowBytes - 1])).toList());
    }

    private static List<Integer> whole(Simulation sim) {
        return IntStream.rangeClosed(FIRST, LAST).filter(group -> sim.tier.isNear(group, RowKeys.FIRST, RowKeys.END))
                .boxed().toList();
    }

    private static void read(Simulation sim, int group, int times) {
        for (int i = 0; i < times; i++) {
            sim.tier.get(group, List.of(new byte[] {KEYS - 1}));
        }
    }

    @Test
    void stateThatFitsTheCacheOpensNoDisk() {
        Simulation sim = restored(new Pace(4));
        sim.pass(3600);
        sim.settle();
        assertThat(sim.disks).isEmpty();
        assertThat(sim.pages).isEmpty();
        assertThat(sim.tier.keeper.status).isEqualTo(Status.NOT_NEEDED);
    }

    @Test
    void theMostReadKeyGroupComesFirstAndEachRowIsFetchedOnce() {
        Simulation sim = restored(new Pace(1));
        sim.tier.outgrown(2 * ROW_BYTES);
        sim.runThread();
        read(sim, LAST - 1, 100);
        sim.settle();
        assertThat(sim.pages).startsWith(FIRST, LAST - 1, LAST - 1, LAST - 1, LAST - 1, LAST - 1, FIRST)
                .hasSize(GROUPS * KEYS / 2);
        assertThat(whole(sim)).hasSize(GROUPS);
    }

    @Test
    void theTasksOfAProcessTakeTurnsAndOneThatEndsLeavesItsTurns() {
        Pace pace = new Pace(2);
        Simulation first = restored(pace);
        Simulation second = restored(pace);
        for (Simulation sim : List.of(first, second)) {
            sim.tier.outgrown(ROW_BYTES);
            sim.runThread();
        }
        assertThat(first.pages).hasSize(2);
        assertThat(second.pages).isEmpty();
        first.settle();
        assertThat(first.pages).as("it waits behind the other task").hasSize(2);
        second.runThread();
        assertThat(second.pages).hasSize(2);
        second.tier.close();
        first.settle();
        assertThat(whole(first)).hasSize(GROUPS);
        assertThat(second.disk().closed).isTrue();
    }

    @Test
    void aPageThatHangsHoldsUpNoWriteBackForLong() {
        Simulation sim = restored(new Pace(1));
        sim.tier.outgrown(GROUP_BYTES);
        sim.runThread();
        sim.reads.remove(0).run();
        CompletableFuture<Void> written = sim.tier.write(Map.of(FIRST, List.of(new Row(new byte[] {0}, null))));
        sim.applyWrites();
        assertThat(written).as("the page needs its rows").isNotDone();
        sim.pass(3);
        sim.runThread();
        assertThat(written).isCompleted();
        sim.settle();
        assertThat(sim.tier.get(FIRST, List.of(new byte[] {0})).getNow(null)).containsExactly((byte[]) null);
    }

    @Test
    void itFillsThoughEveryPageIsSlowAndMeetsWriteBacks() {
        Simulation sim = restored(new Pace(1));
        sim.tier.outgrown(GROUP_BYTES);
        sim.runThread();
        for (int page = 0; page < 2 * GROUPS * KEYS && !sim.reads.isEmpty(); page++) {
            IntStream.rangeClosed(FIRST, LAST).forEach(group -> sim.tier.write(rows(group, ROW_BYTES)));
            sim.applyWrites();
            sim.pass(5);
            sim.runThread();
            sim.reads.remove(0).run();
            sim.reads.remove(0).run();
            sim.runThread();
        }
        assertThat(whole(sim)).hasSize(GROUPS);
    }

    @Test
    void aFullDiskKeepsItsKeyGroupsUnderUniformAccess() {
        Simulation sim = restored(new Pace(1));
        sim.limit = 5 * GROUP_BYTES;
        sim.tier.outgrown(ROW_BYTES);
        sim.settle();
        List<Integer> kept = whole(sim);
        int pages = sim.pages.size();
        for (int minute = 0; minute < 100; minute++) {
            for (int group = FIRST; group <= LAST; group++) {
                read(sim, group, 1 + (group + minute) % 3);
                sim.tier.write(rows(group, ROW_BYTES));
            }
            sim.pass(60);
            sim.settle();
        }
        assertThat(whole(sim)).isEqualTo(kept).hasSize(3);
        assertThat(sim.pages).hasSize(pages);
        assertThat(sim.warnings).containsExactly(Status.FULL);
    }

    @Test
    void growingStateDropsTheLeastReadKeyGroupsAndTheyReturnWhenItShrinks() {
        Simulation sim = restored(new Pace(1));
        sim.limit = 10 * GROUP_BYTES;
        sim.tier.outgrown(GROUP_BYTES);
        sim.settle();
        IntStream.rangeClosed(FIRST, LAST).forEach(group -> read(sim, group, group == FIRST + 2 ? 1 : 10));
        IntStream.rangeClosed(FIRST, LAST).forEach(group -> sim.tier.write(rows(group, ROW_BYTES * 3 / 2)));
        sim.settle();
        assertThat(whole(sim)).doesNotContain(FIRST + 2).hasSize(GROUPS - 1);
        assertThat(sim.disk().bytes()).isLessThan(sim.limit);
        assertThat(sim.tier.keeper.status).isEqualTo(Status.FULL);

        IntStream.rangeClosed(FIRST, LAST).forEach(group -> sim.tier.write(rows(group, ROW_BYTES)));
        sim.pass(60);
        sim.settle();
        assertThat(whole(sim)).hasSize(GROUPS);
        assertThat(sim.tier.keeper.status).isEqualTo(Status.IN_USE);
    }

    @Test
    void aDiskThatKeepsBreakingIsReplacedLessAndLessOften() {
        Simulation sim = restored(new Pace(1));
        sim.tier.outgrown(GROUP_BYTES);
        for (int second = 0; second < 1000; second++) {
            sim.pass(1);
            sim.settle();
            sim.disk().failsOnce = true;
            CompletableFuture<List<byte[]>> answer = sim.tier.get(FIRST, List.of(new byte[] {0}));
            sim.settle();
            assertThat(answer.getNow(null).get(0)).hasSize(ROW_BYTES - 1);
        }
        assertThat(sim.disks).hasSize(7).allMatch(disk -> disk.closed);
        assertThat(sim.tier.keeper.status).isEqualTo(Status.DAMAGED);
    }
}
