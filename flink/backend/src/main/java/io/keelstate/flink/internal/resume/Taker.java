package io.keelstate.flink.internal.resume;

import io.keelstate.client.ClusterInfo;
import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cluster.Connection;
import io.keelstate.flink.internal.cluster.Labels;
import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.Notices;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.checkpoint.metadata.CheckpointMetadata;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Turns checkpoints of one job into resume points. One thread at a time uses it, and it waits for the cluster. */
final class Taker {
    private static final Logger LOG = LoggerFactory.getLogger(Taker.class);

    enum Outcome {
        TAKEN,
        /** The checkpoint has no state in the cluster, or the cluster cannot keep points. */
        NOT_NEEDED,
        /** Flink has moved on, or never completed it. The next checkpoint may do. */
        LOST
    }

    private final JobID job;
    private final Settings settings;
    private final Policy policy;
    private final Completion completion;
    private volatile OptionalLong predecessor = OptionalLong.empty();
    private boolean toldOfVersion;

    Taker(JobID job, Settings settings, Policy policy) {
        this.job = job;
        this.settings = settings;
        this.policy = policy;
        completion = new Completion(job);
    }

    /** Any thread may call it. */
    void startsAfter(long jobTag) {
        predecessor = OptionalLong.of(jobTag);
    }

    /** @param superseded says whether Flink has finalized a later checkpoint, and so may have deleted this one */
    Outcome take(PointStore store, CompletedCheckpointStorageLocation location, BooleanSupplier superseded)
            throws IOException, InterruptedException {
        try {
            CheckpointMetadata metadata = Metadata.load(location);
            Set<String> marks = Metadata.marks(metadata).stream().map(Mark::id).collect(Collectors.toSet());
            if (marks.isEmpty() || !keepsPoints(store)) {
                return Outcome.NOT_NEEDED;
            }
            Optional<String> jobName = completion.await(store, store.open(Notices.stateOf(settings.application())),
                    metadata.getCheckpointId(), marks, superseded);
            if (jobName.isEmpty()) {
                return Outcome.LOST;
            }
            List<PointStore.Stored> earlier = add(store, jobName.get(), image(store, metadata), false);
            for (int i = earlier.size() - 1; i >= policy.keep() - 1; i--) {
                store.delete(job, earlier.get(i));
            }
            return Outcome.TAKEN;
        } catch (Image.UnfitException e) {
            throw e;
        } catch (IOException | StoreException e) {
            // Flink deletes a checkpoint's files and marks when the next one completes, and when the job ends.
            if (e instanceof IOException ? superseded.getAsBoolean() || e instanceof FileNotFoundException
                    : Connection.hasReason(e, "not_found")) {
                LOG.debug("Job {} has discarded {} before it became a resume point.", job,
                        location.getExternalPointer(), e);
                return Outcome.LOST;
            }
            throw e;
        }
    }

    private boolean keepsPoints(PointStore store) {
        if (store.clusterVersion() >= PointStore.CLUSTER_VERSION) {
            return true;
        }
        if (!toldOfVersion) {
            toldOfVersion = true;
            LOG.warn("Job {} takes no resume points, so it cannot resume from Keelstate's own backups. They need "
                    + "cluster version {}: upgrade every node, then run: keelctl cluster upgrade finalize",
                    job, PointStore.CLUSTER_VERSION);
        }
        return false;
    }

    Image image(PointStore store, CheckpointMetadata metadata, long maxBytes) throws IOException {
        return new Image(metadata, Labels.newId(), store.state().cluster().id(), job, maxBytes);
    }

    private Image image(PointStore store, CheckpointMetadata metadata) throws IOException {
        return image(store, metadata, settings.resumePointBytes());
    }

    /** Stores a point, and returns the earlier ones of its line, newest first (RP4). */
    List<PointStore.Stored> add(PointStore store, String jobName, Image image, boolean start) throws IOException {
        ClusterInfo cluster = store.state().cluster();
        PointRecord.Line line = new PointRecord.Line(cluster.id(), cluster.incarnation(), image.origins(), predecessor);
        List<PointStore.Stored> earlier = new ArrayList<>();
        store.store(job, jobName, image, () -> { // listing waits until the marks are safe from Flink
            earlier.addAll(store.list(job, line));
            Optional<PointRecord> last = earlier.stream().findFirst().map(PointStore.Stored::record);
            byte[] metadata = image.encoded();
            return new PointRecord(start, jobName,
                    predecessor.isEmpty() && last.isPresent() ? line.after(last.get().line().predecessor()) : line,
                    image.checkpoint(),
                    PointRecord.timesAfter(System.currentTimeMillis(), last.map(PointRecord::times).orElse(List.of())),
                    policy, image.sources().stream().mapToInt(marked -> marked.groups().size()).sum(),
                    metadata.length, PointRecord.checksum(metadata, metadata.length),
                    image.sources().stream().flatMap(marked -> marked.placements().stream()).toList());
        });
        LOG.info("Job {} has stored checkpoint {} as the resume point {} ({} bytes).", job, image.checkpoint(),
                new PointPath(settings.keyspace(), settings.application(), job.toString(), image.pointId()),
                image.encoded().length);
        return earlier;
    }
}
