package io.keelstate.flink.internal.resume;

import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.MarkFile;
import io.keelstate.flink.internal.cluster.MarkFileSystem;
import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.flink.runtime.checkpoint.Checkpoints;
import org.apache.flink.runtime.checkpoint.OperatorState;
import org.apache.flink.runtime.checkpoint.OperatorSubtaskState;
import org.apache.flink.runtime.checkpoint.StateObjectCollection;
import org.apache.flink.runtime.checkpoint.metadata.CheckpointMetadata;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.StateObject;
import org.apache.flink.util.function.FunctionWithException;

/** Reads, changes and writes Flink's metadata of a checkpoint. */
final class Metadata {
    private Metadata() {}

    static CheckpointMetadata load(CompletedCheckpointStorageLocation location) throws IOException {
        try (InputStream in = location.getMetadataHandle().openInputStream()) {
            return Checkpoints.loadCheckpointMetadata(new DataInputStream(new BufferedInputStream(in)),
                    Metadata.class.getClassLoader(), location.getExternalPointer());
        }
    }

    static byte[] encode(CheckpointMetadata metadata) throws IOException {
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        Checkpoints.storeCheckpointMetadata(metadata, out);
        return out.toByteArray();
    }

    /** The handles of an operator's keyed state that may be Keelstate's. */
    static Stream<IncrementalRemoteKeyedStateHandle> keyed(OperatorState operator) {
        return operator.getStates().stream().flatMap(subtask -> subtask.getManagedKeyedState().stream())
                .filter(IncrementalRemoteKeyedStateHandle.class::isInstance)
                .map(IncrementalRemoteKeyedStateHandle.class::cast);
    }

    static Stream<IncrementalRemoteKeyedStateHandle> keyed(CheckpointMetadata metadata) {
        return metadata.getOperatorStates().stream().flatMap(Metadata::keyed);
    }

    /** The marks that Flink releases with this checkpoint. */
    static List<Mark> marks(CheckpointMetadata metadata) throws IOException {
        List<Mark> marks = new ArrayList<>();
        for (IncrementalRemoteKeyedStateHandle handle : keyed(metadata).toList()) {
            MarkFileSystem.fileOf(handle).map(MarkFile::mark).ifPresent(marks::add);
        }
        return marks;
    }

    /** Returns the metadata with other states for the subtasks that have not finished. */
    static CheckpointMetadata map(CheckpointMetadata metadata,
            FunctionWithException<OperatorSubtaskState, OperatorSubtaskState, IOException> change) throws IOException {
        List<OperatorState> operators = new ArrayList<>();
        for (OperatorState old : metadata.getOperatorStates()) {
            if (old.isFullyFinished()) {
                operators.add(old);
                continue;
            }
            OperatorState next = Handles.emptyCopy(old);
            next.setCoordinatorState(old.getCoordinatorState());
            for (Map.Entry<Integer, OperatorSubtaskState> subtask : old.getSubtaskStates().entrySet()) {
                OperatorSubtaskState state = subtask.getValue();
                next.putState(subtask.getKey(), state.isFinished() ? state : change.apply(state));
            }
            operators.add(next);
        }
        return new CheckpointMetadata(metadata.getCheckpointId(), operators, metadata.getMasterStates(),
                metadata.getCheckpointProperties());
    }

    /** Returns the changed handles, without those for which the change gives null. */
    static <T extends StateObject> StateObjectCollection<T> map(Collection<T> handles,
            FunctionWithException<T, T, IOException> change) throws IOException {
        StateObjectCollection<T> changed = new StateObjectCollection<>(new ArrayList<>());
        for (T handle : handles) {
            T next = change.apply(handle);
            if (next != null) {
                changed.add(next);
            }
        }
        return changed;
    }
}
