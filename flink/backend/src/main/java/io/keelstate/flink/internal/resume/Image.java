package io.keelstate.flink.internal.resume;

import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.Marked;
import io.keelstate.flink.internal.snapshot.Manifest;
import io.keelstate.flink.internal.snapshot.Origin;
import java.io.DataInputStream;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import javax.annotation.Nullable;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.runtime.checkpoint.OperatorSubtaskState;
import org.apache.flink.runtime.checkpoint.metadata.CheckpointMetadata;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.KeyGroupsStateHandle;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.OperatorStateHandle;
import org.apache.flink.runtime.state.OperatorStreamStateHandle;
import org.apache.flink.runtime.state.StateObject;
import org.apache.flink.runtime.state.StreamStateHandle;
import org.apache.flink.runtime.state.filemerging.EmptyFileMergingOperatorStreamStateHandle;
import org.apache.flink.runtime.state.memory.ByteStreamStateHandle;

/**
 * A checkpoint as a resume point keeps it: metadata that has all files in it, and that names pins in place of marks.
 */
final class Image {
    /** Thrown for a checkpoint that no attempt can copy. */
    static final class UnfitException extends IOException {
        private static final long serialVersionUID = 1L;

        UnfitException(String message) {
            super(message);
        }
    }

    private final String pointId;
    private final String cluster;
    private final long jobTag;
    private final long maxBytes;
    private final List<Marked> sources = new ArrayList<>();
    private final Map<StreamStateHandle, ByteStreamStateHandle> files = new HashMap<>();
    private final CheckpointMetadata metadata;
    private final byte[] encoded;
    private long bytes;

    /** Reads the checkpoint's files. */
    Image(CheckpointMetadata checkpoint, String pointId, String cluster, JobID job, long maxBytes) throws IOException {
        this.pointId = pointId;
        this.cluster = cluster;
        this.maxBytes = maxBytes;
        jobTag = Origin.tagOf(job);
        metadata = Metadata.map(checkpoint, this::subtask);
        encoded = Metadata.encode(metadata);
        requireRoom(encoded.length);
    }

    String pointId() {
        return pointId;
    }

    long checkpoint() {
        return metadata.getCheckpointId();
    }

    /** The marks to pin. */
    List<Marked> sources() {
        return sources;
    }

    byte[] encoded() {
        return encoded;
    }

    List<Long> origins() {
        return metadata.getOperatorStates().stream().flatMap(operator -> Metadata.keyed(operator)
                .map(handle -> Origin.of(handle).seed()).min(Comparator.naturalOrder()).stream()).sorted().toList();
    }

    private OperatorSubtaskState subtask(OperatorSubtaskState old) throws IOException {
        long known = Stream.of(old.getManagedOperatorState(), old.getRawOperatorState(), old.getManagedKeyedState(),
                old.getRawKeyedState(), old.getInputChannelState(), old.getResultSubpartitionState())
                .mapToLong(StateObject::getStateSize).sum();
        if (known != old.getStateSize()) { // Flink 2.3 also has output buffers, but writes none into its metadata
            throw unknown(old);
        }
        return old.toBuilder()
                .setManagedOperatorState(Metadata.map(old.getManagedOperatorState(), this::operator))
                .setRawOperatorState(Metadata.map(old.getRawOperatorState(), this::operator))
                .setManagedKeyedState(Metadata.map(old.getManagedKeyedState(), this::keyed))
                .setRawKeyedState(Metadata.map(old.getRawKeyedState(), this::rawKeyed))
                .setInputChannelState(Metadata.map(old.getInputChannelState(), h -> Handles.input(h, this)))
                .setResultSubpartitionState(Metadata.map(old.getResultSubpartitionState(),
                        h -> Handles.output(h, this)))
                .build();
    }

    @Nullable
    private OperatorStateHandle operator(OperatorStateHandle old) throws IOException {
        if (old instanceof EmptyFileMergingOperatorStreamStateHandle) {
            return null;
        } else if (old instanceof OperatorStreamStateHandle) {
            return new OperatorStreamStateHandle(old.getStateNameToPartitionOffsets(),
                    inline(old.getDelegateStateHandle()));
        }
        throw unknown(old);
    }

    /** The new handle has no file of the scheme {@code keel}, so that Flink cannot release a pin. */
    private KeyedStateHandle keyed(KeyedStateHandle old) throws IOException {
        if (!(old instanceof IncrementalRemoteKeyedStateHandle handle)) {
            throw unknown(old);
        }
        Manifest manifest = Manifest.decode(read(handle.getMetaDataStateHandle()));
        Marked marked = manifest.marked();
        sources.add(marked);
        Marked pin = new Marked(new Mark(cluster, pointId, marked.mark().placement()), marked.groups(),
                marked.withLongKeys());
        byte[] pinned = new Manifest(pin, manifest.sequence(), manifest.keySerializer(), manifest.schemas()).encode();
        return new IncrementalRemoteKeyedStateHandle(new Origin(jobTag, Origin.of(handle).seed()).toUuid(),
                handle.getKeyGroupRange(), handle.getCheckpointId(), List.of(), List.of(),
                new ByteStreamStateHandle(pointId + "-manifest-" + sources.size(), pinned));
    }

    private KeyedStateHandle rawKeyed(KeyedStateHandle old) throws IOException {
        if (old instanceof KeyGroupsStateHandle handle) {
            return new KeyGroupsStateHandle(handle.getGroupRangeOffsets(), inline(handle.getDelegateStateHandle()));
        }
        throw unknown(old);
    }

    /** Flink compares such handles by name. It writes one again for each use, so each use counts. */
    ByteStreamStateHandle inline(StreamStateHandle file) throws IOException {
        if (files.containsKey(file)) {
            count(file);
        } else {
            files.put(file, new ByteStreamStateHandle(pointId + "-file-" + files.size(), read(file)));
        }
        return files.get(file);
    }

    private byte[] read(StreamStateHandle file) throws IOException {
        count(file);
        byte[] content = new byte[(int) file.getStateSize()];
        if (content.length > 0) {
            try (DataInputStream in = new DataInputStream(file.openInputStream())) {
                in.readFully(content);
            }
        }
        return content;
    }

    private void count(StreamStateHandle file) throws UnfitException {
        bytes += file.getStateSize();
        requireRoom(bytes);
    }

    private void requireRoom(long size) throws UnfitException {
        if (size > maxBytes) {
            throw new UnfitException("The checkpoint's operator state and records in flight have more than "
                    + new MemorySize(maxBytes).toHumanReadableString() + ". Raise "
                    + KeelstateOptions.RESUME_POINTS_MAX_SIZE.key() + ", and give the JobManager the memory for it.");
        }
    }

    static UnfitException unknown(Object handle) {
        return new UnfitException("The checkpoint has state that this jar cannot copy (" + handle.getClass().getName()
                + "). Keep savepoints of this job.");
    }
}
