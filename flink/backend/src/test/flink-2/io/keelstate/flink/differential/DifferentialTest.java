package io.keelstate.flink.differential;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.CacheMode;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.TimeUnit;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExecutionOptions;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.runtime.checkpoint.CheckpointType;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.checkpoint.SavepointType;
import org.apache.flink.runtime.checkpoint.SnapshotType;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/**
 * Seeded random calls and timers give the same results on Keelstate as on RocksDB, key by key. The property
 * differential.seeds sets how many seeds run, and differential.first the first.
 */
@Tag("slow")
@Timeout(value = 5, unit = TimeUnit.MINUTES)
class DifferentialTest {
    private static final int RUNS = 8;
    private static final int EVENTS_PER_RUN = 150;
    private static final List<CacheMode> CACHES = List.of(CacheMode.TINY, CacheMode.COLD, CacheMode.WARM,
            CacheMode.DISK, CacheMode.NONE, CacheMode.COLD, CacheMode.FAILING_DISK, CacheMode.DISK);
    private static final Configuration ROCKSDB = new Configuration().set(StateBackendOptions.STATE_BACKEND, "rocksdb");

    static Stream<Arguments> seeds() {
        return LongStream.iterate(Long.getLong("differential.first", 1), seed -> seed + 1)
                .limit(Long.getLong("differential.seeds", 2)).boxed()
                .flatMap(seed -> Stream.of(Arguments.of(seed, false), Arguments.of(seed, true)));
    }

    @ParameterizedTest(name = "seed {0}, State V2: {1}")
    @MethodSource("seeds")
    void resultsAreThoseOfRocksDb(long seed, boolean stateV2) throws Exception {
        Random random = new Random(seed);
        try (Side expected = new Side(stateV2); Side actual = new Side(stateV2)) {
            for (int run = 0; run < RUNS; run++) {
                int parallelism = 1 + random.nextInt(3);
                SnapshotType type = random.nextInt(3) > 0 ? CheckpointType.CHECKPOINT
                        : SavepointType.savepoint(stateV2 ? SavepointFormatType.NATIVE : SavepointFormatType.CANONICAL);
                int batch = List.of(1, 4, 1000).get(random.nextInt(3));
                expected.restart(ROCKSDB, parallelism, type);
                actual.restart(CACHES.get((int) ((seed + run) % CACHES.size())).config(LocalCluster.shared())
                        .set(ExecutionOptions.ASYNC_STATE_ACTIVE_BUFFER_SIZE, batch)
                        .set(ExecutionOptions.ASYNC_STATE_TOTAL_BUFFER_SIZE, random.nextBoolean() ? 5 : 6000),
                        parallelism, type);
                long script = random.nextLong();
                play(expected, script, stateV2);
                play(actual, script, stateV2);
                assertSameLogs(expected.world.logs, actual.world.logs, run);
            }
            assertThat(expected.world.lateAnswers).isZero();
            assertThat(actual.world.lateAnswers > 0).as("some answers came late").isEqualTo(stateV2);
        }
    }

    private static void play(Side side, long script, boolean stateV2) throws Exception {
        Random random = new Random(script);
        for (int event = 0; event < EVENTS_PER_RUN; event++) {
            switch (random.nextInt(32)) {
                case 0, 1 -> side.advanceWatermark(1 + random.nextInt(8));
                case 2, 3 -> side.advanceProcessingTime();
                // RocksDB's State V2 has none.
                case 4 -> side.advanceTtlTime(stateV2 ? 0 : random.nextInt(States.TTL_MS));
                case 5, 6, 7 -> side.runMail();
                default -> side.process(key(random.nextInt(40)), random.nextLong());
            }
        }
        side.drain();
    }

    private static String key(int number) {
        return number == 0 ? "long".repeat(10_000) : "key " + number % 10;
    }

    private static void assertSameLogs(Map<String, List<String>> expected, Map<String, List<String>> actual, int run) {
        assertThat(actual.keySet().equals(expected.keySet())).as("both sides have the same keys").isTrue();
        expected.forEach((key, lines) -> {
            List<String> seen = actual.get(key);
            int same = Arrays.mismatch(lines.toArray(), seen.toArray());
            if (same >= 0) {
                assertThat(around(seen, same)).as("run %d, %.10s, around line %d", run, key, same)
                        .isEqualTo(around(lines, same));
            }
        });
    }

    private static List<String> around(List<String> lines, int index) {
        return lines.subList(Math.max(0, index - 5), Math.min(lines.size(), index + 1));
    }
}
