package io.keelstate.flink;

import static io.keelstate.flink.Rig.checkpoint;
import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.internal.cluster.MarkFileSystem;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Random;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.typeutils.base.IntSerializer;
import org.apache.flink.api.common.typeutils.base.array.BytePrimitiveArraySerializer;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.runtime.checkpoint.CheckpointType;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Quotas and outages hold up only whom they must, and leave nothing behind. */
@Tag("slow")
class NeighboursTest {
    private static final MapStateDescriptor<Integer, byte[]> MAP =
            new MapStateDescriptor<>("map", IntSerializer.INSTANCE, BytePrimitiveArraySerializer.INSTANCE);
    private static LocalCluster cluster;

    @BeforeAll
    static void start() {
        cluster = LocalCluster.start(1, 1);
    }

    @AfterAll
    static void stop() {
        cluster.close();
    }

    private static Rig rig(String keyspace) {
        Rig rig = new Rig(cluster, CacheMode.WARM);
        rig.config.set(KeelstateOptions.KEYSPACE, keyspace);
        return rig;
    }

    private static AbstractKeyedStateBackend<Integer> filled(Rig rig, int kibibytes) throws Exception {
        var backend = rig.open();
        Random random = new Random(1);
        for (int i = 0; i < kibibytes; i++) {
            byte[] value = new byte[1024];
            random.nextBytes(value);
            state(backend, MAP).put(i, value);
        }
        return backend;
    }

    // F80
    @Test
    void throttledKeyspaceDoesNotHoldUpAnotherInTheSameProcess() throws Exception {
        cluster.keelctl("quota", "set", "limited", "--mutations-per-second", "1");
        try (Rig limited = rig("limited"); Rig free = rig("free")) {
            var waiting = Rig.begin(filled(limited, 1000), CheckpointType.CHECKPOINT);
            checkpoint(filled(free, 1));
            assertThat(limited.stored.marks()).isEmpty();
            cluster.keelctl("quota", "set", "limited", "--mutations-per-second", "none");
            Rig.finish(waiting);
        }
    }

    // F81
    @Test
    void jobFarAboveItsRateIsSlowedAndCompletesItsCheckpoint() throws Exception {
        try (Rig rig = rig("slowed")) {
            rig.config.set(KeelstateOptions.TIMEOUT, Duration.ofSeconds(5));
            cluster.keelctl("quota", "set", "slowed", "--mutations-per-second", "600");
            var backend = rig.open();
            int rows = 9000;
            for (int i = 0; i < rows; i++) {
                state(backend, MAP).put(i, new byte[1]);
            }
            KeyedStateHandle handle = checkpoint(backend);
            cluster.keelctl("quota", "set", "slowed", "--mutations-per-second", "none");
            assertThat(state(rig.open(handle), MAP).keys()).hasSize(rows);
        }
    }

    // F82
    @Test
    void jobAtItsCapStartsTakesASavepointAndFreesItsSpace(@TempDir Path dir) throws Exception {
        try (Rig rig = rig("capped")) {
            rig.job = new JobID();
            rig.config.set(KeelstateOptions.RESUME_POINTS_INTERVAL, Duration.ZERO)
                    .set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.toUri().toString());
            KeyedStateHandle full = checkpoint(filled(rig, 2000));
            rig.disposeBackends();
            cluster.keelctl("quota", "set", "capped", "--stored-bytes", "1MiB");
            Await.until(() -> assertThat(cluster.keelctl("cluster", "status", "-o", "json")).contains("is at its cap"));
            try (Rig fresh = rig("capped")) {
                fresh.job = new JobID();
                fresh.config.set(KeelstateOptions.TIMEOUT, Duration.ofHours(1));
                rig.config.set(KeelstateOptions.TIMEOUT, Duration.ofHours(1)); // so they share a client
                filled(fresh, 1100); // what is refused of it must not hold up the next task
                Await.until(() -> assertThat(cluster.keelctl("job", "list")).contains(fresh.job.toString()));
            }

            var backend = rig.open(full);
            assertThat(Rig.savepoint(backend).getStateSize()).isGreaterThan(2000 * 1024);
            state(backend, MAP).clear();
            new Coordinator(rig).complete(2, backend);
            assertThat(new Points(cluster).checkpoints(rig.job)).containsExactly(2);
            full.discardState();
            Await.until(() -> assertThat(cluster.keelctl("cluster", "status", "-o", "json"))
                    .doesNotContain("is at its cap"));
            state(backend, MAP).put(1, new byte[1]);
            checkpoint(backend);
        }
    }

    @Test
    void marksOfAbortedCheckpointsAreReleasedInTheOwnRunOnly(@TempDir Path dir) throws Exception {
        try (Rig rig = rig("aborted")) {
            rig.job = new JobID();
            rig.config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.toUri().toString());
            Coordinator.unreported(3, filled(rig, 1)); // an earlier run under the same id has retained it
            String retained = rig.stored.marks().keySet().iterator().next();

            var backend = filled(rig, 1);
            Coordinator coordinator = new Coordinator(rig);
            coordinator.aborted(1, backend, true);
            coordinator.complete(2, backend);
            coordinator.aborted(3, backend, false);
            Await.until(() -> assertThat(rig.stored.marks()).hasSize(2));
            Coordinator.unreported(3, backend); // it arrives late
            Coordinator.unreported(4, backend); // it is pending
            Await.until(() -> assertThat(rig.stored.marks().values()).map(label -> label.replaceAll(".* ", ""))
                    .containsExactlyInAnyOrder("3", "2", "4"));
            assertThat(rig.stored.marks()).containsKey(retained);
        }
    }

    // F84, F85
    @Test
    void closesAndReleasesThatAnOutageHasFailedAreRepeated() throws Exception {
        try (Rig rig = rig("outage")) {
            rig.config.set(KeelstateOptions.TIMEOUT, Duration.ofSeconds(1));
            // a busy machine may miss the timeout
            KeyedStateHandle handle = Await.value(() -> checkpoint(filled(rig, 1)));
            cluster.kill(0);
            try {
                rig.disposeBackends();
                assertThatThrownBy(() -> new MarkFileSystem().delete(MarkFileSystem.pathIn(handle).get(), false))
                        .hasMessageContaining("tries again");
            } finally {
                cluster.restart(0);
            }
            rig.stored.awaitNothing();
        }
    }
}
