package io.keelstate.flink.internal.disk;

import static io.keelstate.flink.internal.disk.Simulation.FIRST;
import static io.keelstate.flink.internal.disk.Simulation.GROUPS;
import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/**
 * Random writes, deletes and reads against plain maps, while the disk fills, runs full and breaks. The cluster applies
 * the key groups of a write-back at different times, and pages overtake writes and each other.
 */
class DiskTierModelTest {
    private static final int KEYS = 24;

    private record Written(Map<Integer, List<Row>> rows, CompletableFuture<Void> done) {}

    private final List<Written> written = new ArrayList<>();
    private MemoryDisk model;
    private Simulation sim;
    private Random random;
    private int checked;

    @Test
    void theDiskAnswersAsTheClusterWould() {
        int drops = 0;
        int broken = 0;
        for (int seed = 0; seed < 400; seed++) {
            random = new Random(seed);
            sim = new Simulation(new Pace(1 + seed % 3));
            model = new MemoryDisk();
            written.clear();
            int start = random.nextInt(200);
            for (int step = 0; step < 1000; step++) {
                if (step == start) {
                    sim.tier.outgrown(1 + random.nextInt(60));
                }
                step(seed % 2 == 1);
            }
            drops += sim.disks.stream().mapToInt(disk -> disk.drops).sum();
            broken += (int) sim.disks.stream().filter(disk -> disk.closed).count();
            recover();
            assertThat(written).as("seed %d", seed).allMatch(w -> w.done.isDone());
            assertThat(sim.warnings).as("seed %d", seed).isSubsetOf(Status.FULL, Status.DAMAGED);
            for (int group = FIRST; group < FIRST + GROUPS; group++) {
                assertThat(sim.tier.isNear(group, RowKeys.FIRST, RowKeys.END)).as("seed %d", seed).isTrue();
                assertThat(text(sim.disk(), group)).as("seed %d", seed).isEqualTo(text(model, group));
            }
        }
        assertThat(drops).isGreaterThan(100);
        assertThat(broken).isGreaterThan(100);
        assertThat(checked).as("answers of the disk that were compared").isGreaterThan(50_000);
    }

    private void recover() {
        sim.limit = Long.MAX_VALUE;
        sim.readsFail = false;
        sim.disks.forEach(disk -> disk.failsOnce = false);
        sim.settle();
        sim.pass(3600);
        sim.settle();
    }

    private void step(boolean faults) {
        switch (random.nextInt(16)) {
            case 0 -> write();
            case 1, 2, 3 -> runOne(sim.writes.get(random.nextInt(GROUPS)));
            case 4, 5, 6, 7 -> runOne(sim.thread);
            case 8, 9, 10, 11 -> {
                if (!sim.reads.isEmpty()) {
                    sim.reads.remove(random.nextInt(sim.reads.size())).run();
                }
                runOne(sim.thread);
            }
            case 12, 13 -> read(FIRST + random.nextInt(GROUPS));
            case 14 -> runOne(sim.thread);
            default -> disturb(faults);
        }
    }

    private void disturb(boolean faults) {
        switch (random.nextInt(faults ? 16 : 8)) {
            case 0 -> sim.pass(random.nextInt(40));
            case 8 -> sim.disks.forEach(disk -> disk.failsOnce = random.nextInt(3) == 0);
            case 9 -> sim.limit = random.nextBoolean() ? Long.MAX_VALUE : 50 + random.nextInt(600);
            case 10 -> sim.readsFail = random.nextInt(3) == 0;
            default -> runOne(sim.thread);
        }
    }

    private static void runOne(Queue<Runnable> queue) {
        if (!queue.isEmpty()) {
            queue.remove().run();
        }
    }

    private void write() {
        Map<Integer, List<Row>> rows = new HashMap<>();
        for (int i = random.nextInt(3); i >= 0; i--) {
            rows.put(FIRST + random.nextInt(GROUPS), IntStream.range(0, KEYS).filter(key -> random.nextInt(4) == 0)
                    .mapToObj(key -> new Row(key(key), random.nextInt(3) == 0 ? null : value())).toList());
        }
        rows.forEach(model::apply);
        written.add(new Written(rows, sim.tier.write(rows)));
    }

    private byte[] value() {
        byte[] value = new byte[2 + random.nextInt(12)];
        random.nextBytes(value);
        return value;
    }

    /** The cache answers for a key until its write-back and all before it are complete. */
    private boolean isCached(int group, byte[] key) {
        return written.stream().dropWhile(w -> w.done.isDone())
                .flatMap(w -> w.rows.getOrDefault(group, List.of()).stream())
                .anyMatch(row -> Arrays.equals(row.key(), key));
    }

    private void read(int group) {
        int from = random.nextInt(KEYS);
        int end = from + 1 + random.nextInt(KEYS - from);
        if (!sim.tier.isNear(group, key(from), null)) {
            return;
        }
        List<byte[]> values = sim.tier.get(group, List.of(key(from))).getNow(null);
        if (values != null) {
            compare(group, key(from), values.get(0));
        }
        Page page = sim.tier.page(group, key(from), key(end), 1 + random.nextInt(9), 1000, false).getNow(null);
        if (page != null) {
            assertThat(page.next() == null || RowKeys.compare(page.next(), key(from)) > 0).isTrue();
            MemoryDisk seen = new MemoryDisk();
            seen.apply(group, page.rows());
            for (int key = from; key < (page.next() == null ? end : page.next()[0]); key++) {
                compare(group, key(key), seen.rows(group).get(key(key)));
            }
        }
    }

    private void compare(int group, byte[] key, byte[] seen) {
        if (!isCached(group, key)) {
            assertThat(seen).isEqualTo(model.rows(group).get(key));
            checked++;
        }
    }

    private static byte[] key(int number) {
        return new byte[] {(byte) number};
    }

    private static List<String> text(MemoryDisk disk, int group) {
        return disk.rows(group).entrySet().stream()
                .map(row -> row.getKey()[0] + "=" + Arrays.toString(row.getValue())).toList();
    }
}
