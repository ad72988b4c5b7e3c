package io.keelstate.flink.internal.resume;

import io.keelstate.flink.internal.Settings;
import java.io.IOException;
import javax.annotation.Nullable;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.checkpoint.filemerging.FileMergingSnapshotManager;
import org.apache.flink.runtime.execution.Environment;
import org.apache.flink.runtime.state.CheckpointStateOutputStream;
import org.apache.flink.runtime.state.CheckpointStateToolset;
import org.apache.flink.runtime.state.CheckpointStorageAccess;
import org.apache.flink.runtime.state.CheckpointStorageLocation;
import org.apache.flink.runtime.state.CheckpointStorageLocationReference;
import org.apache.flink.runtime.state.CheckpointStorageWorkerView;
import org.apache.flink.runtime.state.CheckpointStreamFactory;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;

/**
 * The job's own checkpoint storage, which also takes and resolves resume points and cleans up after aborted
 * checkpoints. Tasks get one too, and use only what it passes on.
 */
public final class ResumingStorage implements CheckpointStorageAccess {
    private final CheckpointStorageAccess storage;
    private final Resolver resolver;
    private final AbortedCheckpoints aborted;
    /** Null if the job takes no points. */
    @Nullable
    private final Schedule schedule;

    public ResumingStorage(CheckpointStorageAccess storage, JobID job, Settings settings, Policy policy) {
        this.storage = storage;
        Taker taker = new Taker(job, settings, policy);
        resolver = new Resolver(job, settings, policy, taker);
        aborted = new AbortedCheckpoints(job, settings);
        schedule = policy.keep() == 0 ? null : new Schedule(job, settings, policy.interval(), taker);
    }

    /** Refuses the path of a resume point where there is no job, as in {@code flink savepoint -d}. */
    public static String requireNoPoint(String pointer) throws IOException {
        if (PointPath.isOne(pointer)) {
            throw new IOException(pointer + " is a resume point in Keelstate. Remove those with: keelctl job drop");
        }
        return pointer;
    }

    @Override
    public CompletedCheckpointStorageLocation resolveCheckpoint(String pointer) throws IOException {
        return PointPath.isOne(pointer) ? resolver.point(pointer)
                : resolver.checkpoint(storage.resolveCheckpoint(pointer));
    }

    @Override
    public CheckpointStorageLocation initializeLocationForCheckpoint(long checkpointId) throws IOException {
        if (schedule != null) {
            schedule.beforeCheckpoint();
        }
        return new WatchedLocation(storage.initializeLocationForCheckpoint(checkpointId), finalized -> {
            aborted.finalized(finalized);
            if (schedule != null) {
                schedule.finalized(finalized);
            }
        }, () -> aborted.add(checkpointId));
    }

    @Override
    public CheckpointStorageLocation initializeLocationForSavepoint(long checkpointId, @Nullable String pointer)
            throws IOException {
        return storage.initializeLocationForSavepoint(checkpointId, pointer);
    }

    @Override
    public boolean supportsHighlyAvailableStorage() {
        return storage.supportsHighlyAvailableStorage();
    }

    @Override
    public boolean hasDefaultSavepointLocation() {
        return storage.hasDefaultSavepointLocation();
    }

    @Override
    public void initializeBaseLocationsForCheckpoint() throws IOException {
        storage.initializeBaseLocationsForCheckpoint();
    }

    @Override
    public CheckpointStreamFactory resolveCheckpointStorageLocation(long checkpointId,
            CheckpointStorageLocationReference reference) throws IOException {
        return storage.resolveCheckpointStorageLocation(checkpointId, reference);
    }

    @Override
    public CheckpointStateOutputStream createTaskOwnedStateStream() throws IOException {
        return storage.createTaskOwnedStateStream();
    }

    @Override
    public CheckpointStateToolset createTaskOwnedCheckpointStateToolset() {
        return storage.createTaskOwnedCheckpointStateToolset();
    }

    /** Tasks look at the class of the result, so it is not wrapped. */
    @Override
    public CheckpointStorageWorkerView toFileMergingStorage(FileMergingSnapshotManager manager, Environment environment)
            throws IOException {
        return storage.toFileMergingStorage(manager, environment);
    }
}
