package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.DataInputStream;
import java.util.List;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.checkpoint.CheckpointOptions;
import org.apache.flink.runtime.checkpoint.CheckpointProperties;
import org.apache.flink.runtime.checkpoint.CheckpointRetentionPolicy;
import org.apache.flink.runtime.checkpoint.Checkpoints;
import org.apache.flink.runtime.checkpoint.FinishedOperatorSubtaskState;
import org.apache.flink.runtime.checkpoint.OperatorState;
import org.apache.flink.runtime.checkpoint.OperatorSubtaskState;
import org.apache.flink.runtime.checkpoint.metadata.CheckpointMetadata;
import org.apache.flink.runtime.jobgraph.OperatorID;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.CheckpointMetadataOutputStream;
import org.apache.flink.runtime.state.CheckpointStorageAccess;
import org.apache.flink.runtime.state.CheckpointStorageLoader;
import org.apache.flink.runtime.state.CheckpointStorageLocation;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.apache.flink.runtime.state.StateBackend;
import org.apache.flink.runtime.state.StateBackendLoader;
import org.apache.flink.runtime.state.memory.MemCheckpointStreamFactory;
import org.apache.flink.util.InstantiationUtil;

/** Takes the steps of a checkpoint one by one, as Flink's coordinator does, for a job with one subtask. */
final class Coordinator {
    private static final OperatorID OPERATOR = new OperatorID(1, 1);

    final CheckpointStorageAccess storage;
    private final JobID job;

    Coordinator(Rig rig) throws Exception {
        job = rig.job;
        StateBackend backend = StateBackendLoader.loadStateBackendFromConfig(rig.config, rig.classLoader, null);
        storage = CheckpointStorageLoader.load(null, backend, rig.config, new Configuration(), rig.classLoader, null)
                .createCheckpointStorage(job);
        storage.initializeBaseLocationsForCheckpoint();
    }

    /** Has the task make its mark, and then gives the checkpoint up as if the task had died before it reported. */
    void aborted(long id, AbstractKeyedStateBackend<?> backend, boolean markFirst) throws Exception {
        CheckpointStorageLocation location = storage.initializeLocationForCheckpoint(id);
        if (markFirst) {
            unreported(id, backend);
        }
        location.disposeOnFailure();
    }

    static void unreported(long id, AbstractKeyedStateBackend<?> backend) throws Exception {
        var snapshot = backend.snapshot(id, 0, new MemCheckpointStreamFactory(1 << 20),
                CheckpointOptions.forCheckpointWithDefaultLocation());
        snapshot.run();
        snapshot.get();
    }

    /** Writes the metadata. The task does not hear of it. */
    CompletedCheckpointStorageLocation finalized(long id, AbstractKeyedStateBackend<?> backend,
            OperatorSubtaskState.Builder more) throws Exception {
        CheckpointStorageLocation location = storage.initializeLocationForCheckpoint(id);
        var snapshot = backend.snapshot(id, 0, location, CheckpointOptions.forCheckpointWithDefaultLocation());
        snapshot.run();
        OperatorState keyed = Release.operator(OPERATOR, 2, 6);
        keyed.putState(0, more.setManagedKeyedState(snapshot.get().getJobManagerOwnedSnapshot()).build());
        keyed.putState(1, FinishedOperatorSubtaskState.INSTANCE);
        OperatorState finished = Release.finished(new OperatorID(2, 2), 1, 6);
        try (CheckpointMetadataOutputStream out = location.createMetadataOutputStream()) {
            Checkpoints.storeCheckpointMetadata(new CheckpointMetadata(id, List.of(keyed, finished), List.of(),
                    CheckpointProperties.forCheckpoint(CheckpointRetentionPolicy.NEVER_RETAIN_AFTER_TERMINATION)), out);
            return out.closeAndFinalizeCheckpoint();
        }
    }

    /** Completes a checkpoint, and waits until the attempt to make a point of it has ended. */
    void complete(long id, AbstractKeyedStateBackend<?> backend, OperatorSubtaskState.Builder more) throws Exception {
        finalized(id, backend, more);
        backend.notifyCheckpointComplete(id);
        awaitIdle(job);
    }

    void complete(long id, AbstractKeyedStateBackend<?> backend) throws Exception {
        complete(id, backend, OperatorSubtaskState.builder());
    }

    static void awaitIdle(JobID job) throws Exception {
        Await.until(() -> assertThat(Thread.getAllStackTraces().keySet()).map(Thread::getName)
                .doesNotContain("Keelstate resume point of " + job));
    }

    /** Returns the state of the subtask that has not finished. */
    OperatorSubtaskState resolve(String path) throws Exception {
        CompletedCheckpointStorageLocation location = InstantiationUtil.clone(storage.resolveCheckpoint(path));
        try (DataInputStream in = new DataInputStream(location.getMetadataHandle().openInputStream())) {
            List<OperatorState> operators = List.copyOf(
                    Checkpoints.loadCheckpointMetadata(in, getClass().getClassLoader(), path).getOperatorStates());
            assertThat(operators).map(OperatorState::isFullyFinished).containsExactly(false, true);
            Release.assertIsOperator(operators.get(0), OPERATOR);
            assertThat(operators.get(0).getState(1).isFinished()).isTrue();
            return operators.get(0).getState(0);
        }
    }
}
