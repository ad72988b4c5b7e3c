package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.KeelClient;
import io.keelstate.client.testing.LocalCluster;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.core.execution.RecoveryClaimMode;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.util.FileUtils;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Jobs continue from the resume points in a cluster's checkpoint. */
@Tag("slow")
class ResumePointJobTest {
    private static LocalCluster cluster;
    private static Points points;
    @TempDir
    Path dir;

    @BeforeAll
    static void start() {
        cluster = LocalCluster.startWithObjectStore(1, 2);
        points = new Points(cluster);
    }

    @AfterAll
    static void stop() {
        cluster.close();
    }

    private Configuration config() {
        return Job.config(cluster, CacheMode.COLD, dir.resolve("checkpoints"));
    }

    private Configuration everyCheckpoint() {
        return config().set(KeelstateOptions.RESUME_POINTS_INTERVAL, Duration.ZERO);
    }

    private static String backUp() {
        return cluster.keelctl("checkpoint", "create", "-o", "json", "--columns", "number")
                .replaceAll("(?s).*\"number\": *(\\d+).*", "$1");
    }

    private void loseAllDisks() throws Exception {
        try (KeelClient client = KeelClient.builder().endpoints(cluster.endpoints()).build()) {
            cluster.replace("--restore", client.cluster().get().id() + "/latest");
        }
        FileUtils.deleteDirectory(dir.resolve("checkpoints").toFile());
    }

    // F77
    @ParameterizedTest
    @CsvSource({"CLAIM,false", "NO_CLAIM,true"})
    void jobResumesFromTheClustersBackupAlone(RecoveryClaimMode claim, boolean mergedFiles) throws Exception {
        Configuration config = config().set(CheckpointingOptions.FS_SMALL_FILE_THRESHOLD, MemorySize.ZERO)
                .set(CheckpointingOptions.FILE_MERGING_ENABLED, mergedFiles);
        JobID lost;
        try (Job job = new Job(config, 2, Counting.PIPELINE)) {
            lost = job.id();
            assertThat(job.emit(40).checkpoint()).contains(dir.toString());
            points.await(lost, 1);
            backUp();
            for (int limit = 60; limit <= 100; limit += 20) {
                job.emit(limit).checkpoint();
            }
            assertThat(points.job(lost).get("running").asBoolean()).isTrue();
        }
        loseAllDisks();

        assertThat(points.job(lost).get("running").asBoolean()).isFalse();
        try (Job job = new Job(Job.from(points.newest(lost), claim, config), 3, Counting.PIPELINE)) {
            Counting.process(job, 80);
            cluster.keelctl("job", "drop", lost.toString(), "--yes");
            job.failTask(); // it has no checkpoint of its own yet
            job.emit(120).checkpoint();
            points.await(job.id(), 2, 1);
            Counting.finish(job, 140);
        }
    }

    @Test
    void recordsInFlightResumeAfterARollback() throws Exception {
        Configuration config = config().set(CheckpointingOptions.ENABLE_UNALIGNED, true)
                .set(CheckpointingOptions.FS_SMALL_FILE_THRESHOLD, MemorySize.ZERO);
        // Each record waits, so that a barrier overtakes most of them.
        Job.Pipeline slow = in -> Counting.PIPELINE.apply(in.keyBy(n -> n % Counting.KEYS, Types.LONG).map(n -> {
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(20));
            return n;
        }).returns(Types.LONG).uid("slow"));
        JobID failed;
        try (Job job = new Job(config, 1, slow)) {
            failed = job.id();
            Counting.process(job, 20);
            job.emit(200).checkpoint();
            points.await(failed, 1);
            String backup = backUp();
            job.checkpoint();
            cluster.keelctl("checkpoint", "rollback", backup, "--yes");
            assertThatThrownBy(() -> {
                job.failTask();
                job.finish(220);
            }).hasStackTraceContaining("keelctl job resume-points");
        }
        try (Job job = new Job(Job.from(points.newest(failed), RecoveryClaimMode.NO_CLAIM, config), 1, slow)) {
            Counting.finish(job, 220);
        }
    }

    @Test
    void pointsRotateAcrossAFailoverAndASuccessorRetiresThem() throws Exception {
        Configuration config = everyCheckpoint();
        String application = config.get(KeelstateOptions.APPLICATION);
        MiniCluster flink = Job.startFlink(MiniCluster.HaServices.WITH_LEADERSHIP_CONTROL);
        JobID first;
        try (Job job = new Job(flink, config, 2, Counting.PIPELINE)) {
            first = job.id();
            job.emit(20).checkpoint();
            points.await(first, 1);
            job.emit(40).checkpoint();
            points.await(first, 2, 1);
            job.failJobManager();
            job.emit(60).checkpoint();
            points.await(first, 3, 2);
            Await.until(() -> assertThat(points.pinned(first, application)).hasSize(2));
            job.cancel();

            Configuration resumed = Job.from(points.newest(first), RecoveryClaimMode.CLAIM, config);
            try (Job next = new Job(flink, resumed, 1, Counting.PIPELINE)) {
                next.emit(80).failJobManager(); // the next JobManager has the point only from Flink's own store
                next.checkpoint();
                points.await(next.id(), 4, 3);
                assertThat(points.checkpoints(first)).containsExactly(3, 2);
                next.emit(100).checkpoint();
                points.await(next.id(), 5, 4);
                points.await(first);
                Await.until(() -> assertThat(points.pinned(first, application)).isEmpty());
                Counting.finish(next, 120);
            }
        } finally {
            Await.result(flink.closeAsync());
        }
    }

    @Test
    void jobWhoseCheckpointsFollowEachOtherAtOnceGetsPoints() throws Exception {
        Configuration config = everyCheckpoint().set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofMillis(10))
                .set(CheckpointingOptions.MIN_PAUSE_BETWEEN_CHECKPOINTS, Duration.ZERO);
        JobID hasty;
        try (Job job = new Job(config, 2, Counting.PIPELINE)) {
            hasty = job.id();
            Counting.process(job, 40);
            Await.until(() -> assertThat(points.checkpoints(hasty)).hasSizeGreaterThan(1));
        }
        Coordinator.awaitIdle(hasty);
        try (Job job = new Job(Job.from(points.newest(hasty), RecoveryClaimMode.NO_CLAIM, config), 1,
                Counting.PIPELINE)) {
            Counting.finish(job, 60);
        }
    }

    // F79
    @Test
    void claimOnARestoredCopyLeavesTheOriginalClusterAlone() throws Exception {
        Configuration config = config();
        String path;
        try (Job job = new Job(Job.retaining(config), 2, Counting.PIPELINE)) {
            path = job.emit(40).checkpoint();
        }
        Set<String> marks = new Stored(config).marks().keySet();
        backUp();
        try (LocalCluster copy = cluster.startRestored()) {
            Configuration onCopy = config.clone().set(KeelstateOptions.ENDPOINTS, copy.endpoints());
            try (Job job = new Job(Job.from(path, RecoveryClaimMode.CLAIM, onCopy), 1, Counting.PIPELINE)) {
                job.emit(60).checkpoint();
                Await.until(() -> assertThat(new Stored(onCopy).marks().keySet()).doesNotContainAnyElementsOf(marks));
                Await.until(() -> assertThat(Path.of(URI.create(path))).doesNotExist());
                Counting.finish(job, 80);
            }
            new Stored(onCopy).awaitNothing();
        }
        assertThat(new Stored(config).marks().keySet()).hasSize(2).isEqualTo(marks);
    }
}
