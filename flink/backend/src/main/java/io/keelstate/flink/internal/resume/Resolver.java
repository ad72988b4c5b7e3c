package io.keelstate.flink.internal.resume;

import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cluster.Connection;
import io.keelstate.flink.internal.cluster.Labels;
import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.MarkFile;
import io.keelstate.flink.internal.cluster.MarkFileSystem;
import io.keelstate.flink.internal.snapshot.Origin;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import javax.annotation.Nullable;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.checkpoint.metadata.CheckpointMetadata;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle.HandleAndLocalPath;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.StreamStateHandle;
import org.apache.flink.runtime.state.memory.ByteStreamStateHandle;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Prepares what a job starts from: a resume point, or a checkpoint or savepoint in Flink's own storage. */
final class Resolver {
    private static final Logger LOG = LoggerFactory.getLogger(Resolver.class);
    /** How long a job's start waits to learn which cluster it has. */
    private static final Duration PATIENCE = Duration.ofSeconds(10);

    private final JobID job;
    private final Settings settings;
    private final Policy policy;
    private final Taker taker;

    /** Metadata in memory. Flink's high availability serializes it, and the original goes when Flink discards it. */
    private record Rewritten(String pointer, StreamStateHandle metadata,
            @Nullable CompletedCheckpointStorageLocation original) implements CompletedCheckpointStorageLocation {
        Rewritten(String pointer, byte[] metadata, @Nullable CompletedCheckpointStorageLocation original) {
            this(pointer, new ByteStreamStateHandle(Labels.newId(), metadata), original);
        }

        @Override
        public String getExternalPointer() {
            return pointer;
        }

        @Override
        public StreamStateHandle getMetadataHandle() {
            return metadata;
        }

        @Override
        public void disposeStorageLocation() throws IOException {
            if (original != null) {
                try {
                    original.getMetadataHandle().discardState();
                } catch (Exception e) {
                    throw new IOException("Could not delete the metadata of " + pointer + ".", e);
                }
                original.disposeStorageLocation();
            }
        }
    }

    Resolver(JobID job, Settings settings, Policy policy, Taker taker) {
        this.job = job;
        this.settings = settings;
        this.policy = policy;
        this.taker = taker;
    }

    CompletedCheckpointStorageLocation point(String pointer) throws IOException {
        PointPath path = PointPath.parse(pointer);
        String failed = "Cannot resume from " + path + ". ";
        if (!path.keyspace().equals(settings.keyspace()) || !path.application().equals(settings.application())) {
            throw new IOException(failed + "Its state is in " + path.keyspace() + "/" + path.application()
                    + ", not in " + settings.keyspace() + "/" + settings.application() + ". Set "
                    + KeelstateOptions.KEYSPACE.key() + " and " + KeelstateOptions.APPLICATION.key()
                    + " to those names.");
        }
        String missing = "The cluster at " + KeelstateOptions.ENDPOINTS.key() + " has no such point: a newer one may "
                + "have replaced it, or it has expired or was dropped.";
        try (PointStore store = new PointStore(settings)) {
            PointStore.Loaded point = store.load(path);
            missing = "It is incomplete: a pin was released, or a recovery of the cluster has lost it.";
            return start(store, path, point);
        } catch (StoreException e) {
            boolean gone = Connection.hasReason(e, "not_found") || Connection.hasReason(e, "undeclared_state");
            throw new IOException(failed + (gone ? missing + " Choose one from: keelctl job resume-points"
                    : e.getMessage()), e);
        } catch (IOException e) {
            throw new IOException(failed + e.getMessage() + " Choose another one from: keelctl job resume-points", e);
        }
    }

    /** The job gets a copy of the point, so that it can restart whatever becomes of the original. */
    private CompletedCheckpointStorageLocation start(PointStore store, PointPath path, PointStore.Loaded point)
            throws IOException {
        Rewritten original = new Rewritten(path.toString(), point.metadata(), null);
        CheckpointMetadata metadata = Metadata.load(original);
        Image image = taker.image(store, metadata, Long.MAX_VALUE);
        store.requireMarks(image.sources());
        Sinks.warn(job, path, metadata);
        taker.startsAfter(Origin.tagOf(JobID.fromHexString(path.jobId())));
        if (policy.keep() == 0) {
            return original;
        }
        try {
            taker.add(store, point.record().jobName(), image, true);
            return new Rewritten(path.toString(), image.encoded(), null);
        } catch (StoreException e) {
            if (Connection.hasReason(e, "not_found") || Connection.hasReason(e, "permission_denied")) {
                throw e;
            }
            LOG.warn("Job {} needs {} until it has completed a checkpoint, because it could not copy the point. {}",
                    job, path, e.getMessage());
            return original;
        }
    }

    /**
     * A checkpoint's marks name the cluster that made them, and a restored cluster has the same marks. Flink must
     * release them in this job's cluster only.
     */
    CompletedCheckpointStorageLocation checkpoint(CompletedCheckpointStorageLocation location) throws IOException {
        CheckpointMetadata metadata;
        try {
            metadata = Metadata.load(location);
        } catch (IOException | RuntimeException e) {
            return location; // Flink reads it next, and reports that in its own words
        }
        List<Mark> marks = Metadata.marks(metadata);
        if (marks.isEmpty()) {
            return location;
        }
        Metadata.keyed(metadata).findFirst().ifPresent(handle -> taker.startsAfter(Origin.of(handle).job()));
        Optional<String> cluster = ownCluster();
        if (cluster.isPresent() && marks.stream().allMatch(mark -> mark.clusterId().equals(cluster.get()))) {
            return location;
        }
        CheckpointMetadata moved = Metadata.map(metadata, subtask -> subtask.toBuilder()
                .setManagedKeyedState(Metadata.map(subtask.getManagedKeyedState(), handle -> in(cluster, handle)))
                .build());
        return new Rewritten(location.getExternalPointer(), Metadata.encode(moved), location);
    }

    private Optional<String> ownCluster() {
        try (Connection connection = Connection.to(settings.target(), settings.keyspace())) {
            return Optional.of(StoreException.await(connection.explained("asking for the cluster's id",
                    connection.client().cluster().orTimeout(PATIENCE.toSeconds(), TimeUnit.SECONDS))).id());
        } catch (StoreException e) {
            if (Connection.isOtherCluster(e)) {
                return ownCluster(); // the next client belongs to the new one
            }
            LOG.warn("Job {} will not release the marks of the checkpoint that it starts from. {}", job,
                    e.getMessage());
            return Optional.empty();
        }
    }

    /** Without a cluster, the handle has no mark to release. */
    private static KeyedStateHandle in(Optional<String> cluster, KeyedStateHandle handle) throws IOException {
        Optional<MarkFile> mark = MarkFileSystem.fileOf(handle);
        if (mark.isEmpty()) {
            return handle;
        }
        IncrementalRemoteKeyedStateHandle old = (IncrementalRemoteKeyedStateHandle) handle;
        List<HandleAndLocalPath> files = cluster.isEmpty() ? List.of()
                : List.of(MarkFileSystem.handleOf(mark.get().inCluster(cluster.get())));
        return new IncrementalRemoteKeyedStateHandle(old.getBackendIdentifier(), old.getKeyGroupRange(),
                old.getCheckpointId(), List.of(), files, old.getMetaDataStateHandle());
    }
}
