package io.keelstate.flink;

import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.BranchedState;
import io.keelstate.client.Codecs;
import io.keelstate.client.Holder;
import io.keelstate.client.KeelClient;
import io.keelstate.client.Partition;
import io.keelstate.client.Row;
import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.runtime.checkpoint.Checkpoints;
import org.apache.flink.runtime.checkpoint.OperatorSubtaskState;
import org.apache.flink.runtime.checkpoint.StateObjectCollection;
import org.apache.flink.runtime.checkpoint.channel.InputChannelInfo;
import org.apache.flink.runtime.checkpoint.channel.ResultSubpartitionInfo;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.CheckpointStorageAccess;
import org.apache.flink.runtime.state.CheckpointStorageLoader;
import org.apache.flink.runtime.state.CheckpointStorageLocationReference;
import org.apache.flink.runtime.state.InputChannelStateHandle;
import org.apache.flink.runtime.state.KeyGroupRangeOffsets;
import org.apache.flink.runtime.state.KeyGroupsStateHandle;
import org.apache.flink.runtime.state.OperatorStreamStateHandle;
import org.apache.flink.runtime.state.ResultSubpartitionStateHandle;
import org.apache.flink.runtime.state.StateBackend;
import org.apache.flink.runtime.state.StateBackendLoader;
import org.apache.flink.runtime.state.StreamStateHandle;
import org.apache.flink.runtime.state.filesystem.FileStateHandle;
import org.apache.flink.runtime.state.memory.MemCheckpointStreamFactory;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.util.FileUtils;
import org.apache.flink.util.function.FunctionWithException;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The order in which resume points are taken and deleted, and what is refused. */
class ResumePointTest {
    private static final ValueStateDescriptor<Integer> VALUE = new ValueStateDescriptor<>("value", Types.INT);
    private static LocalCluster cluster;
    private static Points points;
    @TempDir
    Path dir;
    private Rig rig;
    private String application;

    @BeforeAll
    static void start() {
        cluster = LocalCluster.start(1, 2);
        points = new Points(cluster);
    }

    @AfterAll
    static void stop() {
        cluster.close();
    }

    @BeforeEach
    void configure() {
        rig = new Rig(cluster, CacheMode.WARM);
        rig.job = new JobID();
        rig.config.set(KeelstateOptions.RESUME_POINTS_INTERVAL, Duration.ZERO)
                .set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.toUri().toString());
        application = rig.config.get(KeelstateOptions.APPLICATION);
    }

    @AfterEach
    void close() {
        rig.close();
        cluster.keelctl("mark", "release", "--label", "job ", "--yes");
    }

    private AbstractKeyedStateBackend<Integer> holding(int value) throws Exception {
        var backend = rig.open();
        state(backend, VALUE).update(value);
        return backend;
    }

    private int valueAt(String path) throws Exception {
        JobID own = rig.job;
        rig.job = new JobID();
        try {
            var restored = rig.open(new Coordinator(rig).resolve(path).getManagedKeyedState().iterator().next());
            return state(restored, VALUE).value();
        } finally {
            rig.job = own;
        }
    }

    private <T> T inPoints(FunctionWithException<Partition, T, Exception> calls, KeelClient client) throws Exception {
        return calls.apply(client.keyspace("flink", Codecs.INT32).openBranched(application + ".resume").get()
                .partition(rig.job.toString().hashCode(), HexFormat.of().parseHex(rig.job.toString())));
    }

    private static KeelClient client() {
        return KeelClient.builder().endpoints(cluster.endpoints()).build();
    }

    // RP1
    @Test
    void checkpointThatIsFinalizedButNeverCompletesGivesNoPoint() throws Exception {
        rig.config.set(KeelstateOptions.RESUME_POINTS_KEEP, 5);
        Coordinator flink = new Coordinator(rig);
        var backend = holding(1);
        flink.complete(1, backend);
        flink.finalized(2, backend, OperatorSubtaskState.builder());
        flink.complete(3, backend);
        assertThat(points.checkpoints(rig.job)).containsExactly(3, 1);

        // After a failover, a task of the former JobManager reports another checkpoint under the same number.
        flink.finalized(4, backend, OperatorSubtaskState.builder());
        rig.config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.resolve("next").toUri().toString());
        Coordinator next = new Coordinator(rig);
        var restarted = holding(2);
        next.finalized(4, restarted, OperatorSubtaskState.builder());
        backend.notifyCheckpointComplete(4);
        points.await(rig.job, 4, 3, 1);
        next.complete(5, restarted);
        assertThat(points.checkpoints(rig.job)).containsExactly(5, 4, 3, 1);
    }

    // RP2, RP5
    @Test
    void oldPointStaysWholeIfTheNewRecordCannotBeStored() throws Exception {
        rig.config.set(KeelstateOptions.RESUME_POINTS_KEEP, 1);
        Coordinator flink = new Coordinator(rig);
        var backend = holding(1);
        flink.complete(1, backend);
        try (KeelClient client = client()) {
            inPoints(full -> client.write(IntStream.range(1, 1024).mapToObj(i -> full.open("b" + i, null, "")).toList())
                    .get(), client);
            state(backend, VALUE).update(2);
            flink.complete(2, backend);
        }
        assertThat(points.checkpoints(rig.job)).containsExactly(1);
        assertThat(points.pinned(rig.job, application)).hasSize(1);
        assertThat(valueAt(points.newest(rig.job))).isEqualTo(1);

        Await.until(() -> { // the branches close with their session
            flink.complete(2 + System.nanoTime() / 1_000_000, backend);
            assertThat(points.checkpoints(rig.job)).hasSize(1).doesNotContain(1);
        });
        assertThat(points.pinned(rig.job, application)).hasSize(1);
        assertThat(valueAt(points.newest(rig.job))).isEqualTo(2);
    }

    @Test
    @Tag("slow")
    void pointKeepsItsValuesAndTheirAgesThroughAMillionChanges() throws Exception {
        ValueStateDescriptor<Integer> expiring = new ValueStateDescriptor<>("expiring", Types.INT);
        expiring.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofMillis(100)).build());
        rig.config.set(KeelstateOptions.RESUME_POINTS_INTERVAL, Duration.ofDays(1));
        Coordinator flink = new Coordinator(rig);
        var backend = rig.open();
        int keys = 50_000;
        for (int round = 0; round <= 20; round++) {
            for (int key = 0; key < keys; key++) {
                backend.setCurrentKey(key);
                rig.now.set(1000L * round + key % 2 * 50);
                state(backend, expiring).update(round + key);
            }
            if (round == 0) {
                flink.complete(1, backend);
            } else {
                Rig.checkpoint(backend).discardState();
            }
        }
        String point = points.newest(rig.job);
        rig.disposeBackends();

        rig.job = new JobID();
        rig.now.set(120);
        var restored = rig.open(new Coordinator(rig).resolve(point).getManagedKeyedState().iterator().next());
        for (int key = 0; key < keys; key++) {
            restored.setCurrentKey(key);
            assertThat(state(restored, expiring).value()).isEqualTo(key % 2 == 0 ? null : key);
        }
    }

    // RP4
    @Test
    void emptyRestartUnderTheSameIdLeavesTheEarlierPoints() throws Exception {
        new Coordinator(rig).complete(7, holding(7));
        String rescue = points.newest(rig.job);
        rig.disposeBackends();
        Coordinator flink = new Coordinator(rig);
        var empty = holding(0);
        for (int id = 1; id <= 3; id++) {
            flink.complete(id, empty);
        }
        assertThat(points.checkpoints(rig.job)).containsExactly(3, 2, 7);
        assertThat(valueAt(rescue)).isEqualTo(7);
    }

    // This is what flink savepoint -d calls.
    @Test
    void disposingOfARetainedCheckpointReleasesOnlyItsMarks() throws Exception {
        Coordinator flink = new Coordinator(rig);
        var backend = holding(1);
        String first = flink.finalized(1, backend, OperatorSubtaskState.builder()).getExternalPointer();
        backend.notifyCheckpointComplete(1);
        Coordinator.awaitIdle(rig.job);
        String point = points.newest(rig.job);
        flink.complete(2, backend);
        Checkpoints.disposeSavepoint(first, rig.config, rig.classLoader, null);
        Await.until(() -> assertThat(cluster.keelctl("mark", "list", "--label", rig.job.toString(), "-o", "json"))
                .contains(", checkpoint 2").doesNotContain(", checkpoint 1"));
        assertThat(valueAt(point)).isEqualTo(1);
    }

    @Test
    void intervalSkipsCheckpointsAndZeroKeepsNone() throws Exception {
        rig.config.set(KeelstateOptions.RESUME_POINTS_INTERVAL, Duration.ofHours(1));
        Coordinator flink = new Coordinator(rig);
        var backend = holding(1);
        flink.complete(1, backend);
        flink.complete(2, backend);
        rig.config.set(KeelstateOptions.RESUME_POINTS_KEEP, 0);
        new Coordinator(rig).complete(3, backend);
        assertThat(points.checkpoints(rig.job)).containsExactly(1);
        assertThat(valueAt(points.newest(rig.job))).isEqualTo(1);
    }

    @Test
    void pointHasEveryFileUpToItsLimit() throws Exception {
        byte[] bytes = new byte[700_000];
        new Random(1).nextBytes(bytes);
        Path file = Files.write(dir.resolve("state"), bytes);
        StreamStateHandle stream = new FileStateHandle(new org.apache.flink.core.fs.Path(file.toUri()), bytes.length);
        Supplier<OperatorSubtaskState.Builder> raw = () -> OperatorSubtaskState.builder()
                .setRawOperatorState(new OperatorStreamStateHandle(Map.of(), stream))
                .setRawKeyedState(new KeyGroupsStateHandle(new KeyGroupRangeOffsets(0, 5), stream))
                .setInputChannelState(StateObjectCollection.singleton(Release.asReported(
                        new InputChannelStateHandle(new InputChannelInfo(0, 0), stream, List.of(3L)))))
                .setResultSubpartitionState(StateObjectCollection.singleton(
                        new ResultSubpartitionStateHandle(new ResultSubpartitionInfo(0, 0), stream, List.of(4L))));
        var backend = holding(1);
        new Coordinator(rig).complete(1, backend, raw.get());
        rig.config.set(KeelstateOptions.RESUME_POINTS_MAX_SIZE, MemorySize.ofMebiBytes(2));
        new Coordinator(rig).complete(2, backend, raw.get());
        assertThat(points.checkpoints(rig.job)).containsExactly(1);

        FileUtils.cleanDirectory(dir.toFile());
        OperatorSubtaskState state = new Coordinator(rig).resolve(points.newest(rig.job));
        assertThat(List.of(state.getRawOperatorState().iterator().next().getDelegateStateHandle(),
                ((KeyGroupsStateHandle) state.getRawKeyedState().iterator().next()).getDelegateStateHandle(),
                Release.inputOf(state).getDelegate(),
                ResultSubpartitionStateHandle.class.cast(state.getResultSubpartitionState().iterator().next())
                        .getDelegate()))
                .allMatch(copy -> Arrays.equals(copy.asBytesIfInMemory().orElseThrow(), bytes));
    }

    @Test
    void badPathFailsWithItsCause() throws Exception {
        Coordinator flink = new Coordinator(rig);
        String unknown = "keel:/resume/flink/" + application + "/" + rig.job + "/" + "0".repeat(32);
        assertThatThrownBy(() -> flink.resolve(unknown)).hasMessageContainingAll("no such point", "job resume-points");
        flink.complete(1, holding(1));
        String path = points.newest(rig.job);
        String id = path.substring(path.lastIndexOf('/') + 1);
        assertThatThrownBy(() -> flink.resolve(unknown)).hasMessageContaining("no such point");
        assertThatThrownBy(() -> flink.resolve(path.substring(0, path.length() - 1)))
                .hasMessageContaining("not the path");
        assertThatThrownBy(() -> flink.resolve(path.replace("/flink/", "/other/")))
                .hasMessageContainingAll("other/", KeelstateOptions.KEYSPACE.key());
        assertThatThrownBy(() -> Checkpoints.disposeSavepoint(path, rig.config, rig.classLoader, null))
                .hasMessageContaining("keelctl job drop");
        assertThatThrownBy(() -> new JobManagerCheckpointStorage().resolveCheckpoint(path))
                .hasStackTraceContaining("state.backend.type: keelstate");

        try (KeelClient client = client()) {
            for (byte[] key : List.of(new byte[] {0}, new byte[] {1, 0, 0, 0, 0})) {
                String damaged = String.valueOf(key.length).repeat(32);
                inPoints(point -> client.write(List.of(point.open(damaged, id, ""),
                        point.write(damaged, List.of(new Row(key, new byte[] {1}))),
                                point.mark(damaged, damaged, "", 1)))
                        .get(), client);
                assertThatThrownBy(() -> flink.resolve(path.replace(id, damaged))).hasMessageContaining("is damaged");
            }
            BranchedState<Integer> state = client.keyspace("flink", Codecs.INT32).openBranched(application).get();
            Holder<Integer> pin = state.holders().get().stream().filter(holder -> holder.id().equals(id)).findAny()
                    .orElseThrow();
            client.write(List.of(state.partition(pin.key(), pin.namespace()).release(id))).get();
        }
        assertThatThrownBy(() -> flink.resolve(path)).hasMessageContaining("It is incomplete");
    }

    @Test
    void checkpointsGoToTheStorageThatTheClusterOrTheJobNames() throws Exception {
        Configuration ofCluster = rig.config.clone()
                .set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.resolve("cluster").toUri().toString());
        Configuration ofJob = new Configuration()
                .set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.resolve("job").toUri().toString());
        Configuration inMemory = new Configuration().set(CheckpointingOptions.CHECKPOINT_STORAGE, "jobmanager");
        for (Configuration job : List.of(new Configuration(), ofJob, inMemory)) {
            StateBackend backend = StateBackendLoader.fromApplicationOrConfigOrDefault(null, job, ofCluster,
                    rig.classLoader, null);
            JobID id = new JobID();
            CheckpointStorageAccess storage = CheckpointStorageLoader
                    .load(null, backend, job, ofCluster, rig.classLoader, null).createCheckpointStorage(id);
            storage.initializeLocationForCheckpoint(1);
            assertThat(dir.resolve(job == ofJob ? "job" : "cluster").resolve(id + "/chk-1")).isDirectory();
            assertThat(storage.resolveCheckpointStorageLocation(1, CheckpointStorageLocationReference.getDefault())
                    instanceof MemCheckpointStreamFactory).isEqualTo(job == inMemory);
        }
    }
}
