package io.keelstate.flink.bench;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.core.execution.SavepointFormatType;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Tag("slow")
@Timeout(600)
class NexmarkTest {
    private static final int EVENTS = 30_000;

    /** The joins have several times as much state as the cache holds. */
    @Test
    void sqlGivesTheResultsOfTheHeapBackendWithAndWithoutAsyncState(@TempDir Path dir) throws Exception {
        Rig heap = new Rig("hashmap", List.of(), 1, 16, dir);
        Rig keelstate = new Rig("keelstate", LocalCluster.shared().endpoints(), 1, 16, dir);
        keelstate.config.setString("state.backend.keelstate.cache-size", "1mb");
        try {
            for (String query : Nexmark.QUERIES.keySet()) {
                Nexmark.Result expected = Nexmark.run(heap, query, EVENTS, false);
                assertThat(expected.rows()).as(query).isBetween(1L, (long) EVENTS / Nexmark.EVENTS_PER_AUCTION);
                for (boolean async : List.of(false, true)) {
                    assertThat(Nexmark.run(keelstate, query, EVENTS, async)).as("%s, async %s", query, async)
                            .extracting(Nexmark.Result::rows, Nexmark.Result::digest).containsExactly(expected.rows(), expected.digest());
                }
            }
        } finally {
            heap.flink.close();
            keelstate.flink.close();
        }
    }

    @Test
    void asyncSqlMovesHereFromRocksDb(@TempDir Path dir) throws Exception {
        Rig rocks = new Rig("rocksdb", List.of(), 1, 64, dir);
        Rig keelstate = new Rig("keelstate", LocalCluster.shared().endpoints(), 1, 16, dir);
        try {
            Nexmark.Result expected = Nexmark.run(rocks, "q4", EVENTS, true);
            Nexmark.reset();
            Configuration config = new Configuration().set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofDays(10_000));
            JobID first = Nexmark.submit(rocks, "q4", EVENTS, true, config, RateLimiterStrategy.perCheckpoint(EVENTS / 3));
            while (Nexmark.soFar().rows() == 0) {
                assertThat(rocks.flink.getJobStatus(first).get().isTerminalState()).isFalse();
                Thread.sleep(20);
            }
            config.set(StateRecoveryOptions.SAVEPOINT_PATH,
                    rocks.flink.stopWithSavepoint(first, dir.toUri().toString(), false, SavepointFormatType.NATIVE).get());
            assertThat(Nexmark.soFar().digest()).isNotEqualTo(expected.digest());
            keelstate.awaitEnd(Nexmark.submit(keelstate, "q4", EVENTS, true, config, RateLimiterStrategy.noOp()));
            assertThat(Nexmark.soFar()).extracting(Nexmark.Result::rows, Nexmark.Result::digest).containsExactly(expected.rows(), expected.digest());
        } finally {
            rocks.flink.close();
            keelstate.flink.close();
        }
    }
}
