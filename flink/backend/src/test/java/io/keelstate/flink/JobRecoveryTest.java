package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.Holder;
import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.core.execution.RecoveryClaimMode;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.util.EnvironmentInformation;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Jobs count every record once through failures, restores and changes of backend and API. */
@Tag("slow")
class JobRecoveryTest {
    @TempDir
    Path dir;

    private Configuration config(CacheMode mode) {
        return Job.config(LocalCluster.shared(), mode, dir);
    }

    @ParameterizedTest
    @CsvSource({"WARM,true", "COLD,false", "TINY,true", "TINY,false"})
    void taskFailuresAndRescaling(CacheMode mode, boolean unaligned) throws Exception {
        Configuration config = config(mode).set(CheckpointingOptions.ENABLE_UNALIGNED, unaligned);
        String path;
        try (Job job = new Job(Job.retaining(config), 3, Counting.PIPELINE)) {
            for (int limit = 0; limit < 200; limit += 100) {
                job.emit(limit).emit(limit + 70).checkpoint();
                Counting.process(job, limit + 100);
                job.failTask();
            }
            path = job.emit(300).checkpoint();
        }
        try (Job job = new Job(Job.from(path, RecoveryClaimMode.CLAIM, config), 2, Counting.PIPELINE)) {
            Counting.finish(job, 340);
        }
        new Stored(config).awaitNothing();
    }

    @Test
    void jobManagerFailover() throws Exception {
        Configuration config = config(CacheMode.COLD);
        Stored stored = new Stored(config);
        MiniCluster flink = Job.startFlink(MiniCluster.HaServices.WITH_LEADERSHIP_CONTROL);
        try (Job job = new Job(flink, config, 2, Counting.PIPELINE)) {
            job.emit(50).checkpoint();
            Set<String> before = stored.marks().keySet();
            Counting.process(job, 100);
            job.failJobManager();
            job.checkpoint();
            Await.until(() -> assertThat(stored.marks().keySet()).hasSize(2).doesNotContainAnyElementsOf(before));
            job.failTask();
            Counting.finish(job, 150);
            // Flink's embedded store of checkpoints never discards the last one.
            Await.until(() -> assertThat(stored.holders()).allMatch(Holder::mark));
        } finally {
            Await.result(flink.closeAsync());
        }
    }

    // K12
    @Test
    void barrierWaitsForRequestsInFlight() throws Exception {
        try (LocalCluster cluster = LocalCluster.start(1, 1)) {
            for (CacheMode mode : List.of(CacheMode.WARM, CacheMode.COLD, CacheMode.TINY, CacheMode.DISK)) {
                Configuration config = Job.config(cluster, mode, dir).set(CheckpointingOptions.ENABLE_UNALIGNED, mode == CacheMode.WARM);
                try (Job job = new Job(config, 2, Release.COUNTING)) {
                    job.emit(40).checkpoint();
                    job.failTask(); // empties the cache
                    int barriers = job.feed.barriers.get();
                    cluster.pause(0);
                    CompletableFuture<String> pending = job.emit(100).startCheckpoint();
                    job.await(() -> assertThat(job.feed.barriers.get()).isGreaterThan(barriers));
                    cluster.resume(0);
                    Await.result(pending);
                    Counting.process(job, 140);
                    job.failTask();
                    Counting.finish(job, 160);
                }
                new Stored(config).awaitNothing();
            }
        }
    }

    @Test
    void savepointsMoveAJobBetweenBackends() throws Exception {
        record Leg(String backend, Job.Pipeline pipeline, SavepointFormatType format) {}
        Configuration config = config(CacheMode.WARM);
        long limit = 0;
        for (Leg leg : List.of(new Leg("rocksdb", Counting.PIPELINE, SavepointFormatType.CANONICAL),
                new Leg("keelstate", Release.COUNTING, SavepointFormatType.NATIVE),
                new Leg("rocksdb", Release.COUNTING, SavepointFormatType.NATIVE),
                new Leg("keelstate", Counting.PIPELINE, SavepointFormatType.CANONICAL),
                new Leg("hashmap", Counting.PIPELINE, SavepointFormatType.CANONICAL),
                new Leg("keelstate", Release.COUNTING, SavepointFormatType.NATIVE),
                new Leg("hashmap", Release.COUNTING, SavepointFormatType.NATIVE),
                new Leg("keelstate", Release.COUNTING, SavepointFormatType.NATIVE))) {
            try (Job job = new Job(config.set(StateBackendOptions.STATE_BACKEND, leg.backend), 1 + (int) limit / 30 % 3, leg.pipeline)) {
                // The heap backend ignores the TTL of State V2, and before Flink 2.2 it cannot take one off a state.
                if (leg.backend.equals("hashmap") && leg.pipeline == Release.COUNTING
                        && EnvironmentInformation.getVersion().startsWith("2.1.")) {
                    long more = limit + 30;
                    assertThatThrownBy(() -> job.finish(more)).hasStackTraceContaining("need ttl state migration");
                    continue;
                }
                limit += 30;
                config = Job.from(job.emit(limit).stopWithSavepoint(dir, leg.format), RecoveryClaimMode.NO_CLAIM, config);
            }
        }
        new Stored(config).awaitNothing();
        try (Job job = new Job(config.set(StateBackendOptions.STATE_BACKEND, "rocksdb"), 2, Release.COUNTING)) {
            Counting.finish(job, limit + 30);
        }
    }
}
