package io.keelstate.flink.internal.resume;

import io.keelstate.client.Contents;
import io.keelstate.client.Holder;
import io.keelstate.client.Mutation;
import io.keelstate.client.Partition;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cluster.Application;
import io.keelstate.flink.internal.cluster.Connection;
import io.keelstate.flink.internal.cluster.Labels;
import io.keelstate.flink.internal.cluster.Marked;
import io.keelstate.flink.internal.cluster.Placement;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import javax.annotation.Nullable;
import org.apache.flink.api.common.JobID;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The resume points of one application in the cluster. Its methods wait for the cluster. One thread uses it. */
final class PointStore implements AutoCloseable {
    static final int CLUSTER_VERSION = 5;
    private static final Logger LOG = LoggerFactory.getLogger(PointStore.class);
    private static final String SUFFIX = ".resume";
    private static final byte[] RECORD = {0};
    private static final int CHUNK_BYTES = 256 << 10;
    /** The cluster releases pins that have had no record for twice as long. */
    private static final Duration PINS_WITHOUT_RECORD = Duration.ofMinutes(10);

    private final Settings settings;
    @Nullable
    private Connection connection;
    @Nullable
    private Application state;

    record Stored(String id, PointRecord record) {}

    PointStore(Settings settings) {
        this.settings = settings;
    }

    /** Its client is its own, so that it hears of every rollback between two steps (RP3). */
    Connection connection() {
        connection = connection != null ? connection : Connection.exclusive(settings.target());
        return connection;
    }

    <T> T await(String doing, CompletableFuture<T> call) {
        return StoreException.await(connection().explained(doing, call));
    }

    int clusterVersion() {
        return await("asking for the cluster version", connection().client().clusterVersion());
    }

    Application open(String name) {
        return await("opening the state " + settings.keyspace() + "/" + name,
                Application.open(connection(), settings.keyspace(), name));
    }

    Application state() {
        state = state != null ? state : open(settings.application());
        return state;
    }

    private static int keyOf(String jobId) {
        return jobId.hashCode();
    }

    private static byte[] namespaceOf(String jobId) {
        return HexFormat.of().parseHex(jobId);
    }

    private static Partition partition(Application points, String jobId) {
        return points.state().partition(keyOf(jobId), namespaceOf(jobId));
    }

    private static byte[] chunkKey(int index) {
        return ByteBuffer.allocate(1 + Integer.BYTES).put((byte) 1).putInt(index).array();
    }

    private Application declarePoints() {
        return StoreException.await(Application.declare(connection(), settings.keyspace(), settings.application()
                + SUFFIX));
    }

    /** Returns the job's points of one line, newest first. It leaves out those that it cannot read. */
    List<Stored> list(JobID job, PointRecord.Line line) {
        Application points = declarePoints();
        String jobId = job.toString();
        List<Stored> found = new ArrayList<>();
        for (Holder<Integer> holder : await("listing resume points", points.state().holders(keyOf(jobId)))) {
            if (holder.mark() && Arrays.equals(holder.namespace(), namespaceOf(jobId))) {
                try {
                    found.add(new Stored(holder.id(), record(partition(points, jobId).mark(holder.id()))));
                } catch (IOException e) {
                    LOG.warn("Resume point {} of job {} is left as it is. {}", holder.id(), job, e.getMessage());
                }
            }
        }
        found.removeIf(point -> !point.record.line().sameAs(line));
        found.sort(Comparator.comparing((Stored point) -> point.record.times().get(0)).reversed());
        return found;
    }

    private PointRecord record(Contents point) throws IOException {
        byte[] bytes = await("reading a resume point", point.get(List.of(RECORD))).get(0);
        return PointRecord.decode(bytes == null ? new byte[0] : bytes);
    }

    record Loaded(PointRecord record, byte[] metadata) {}

    Loaded load(PointPath path) throws IOException {
        Contents point = partition(open(settings.application() + SUFFIX), path.jobId()).mark(path.id());
        PointRecord record = record(point);
        ByteArrayOutputStream metadata = new ByteArrayOutputStream();
        for (int index = 0; metadata.size() < record.metadataBytes(); index++) {
            byte[] chunk = await("reading a resume point", point.get(List.of(chunkKey(index)))).get(0);
            if (chunk == null) {
                break;
            }
            metadata.writeBytes(chunk);
        }
        byte[] bytes = metadata.toByteArray();
        if (bytes.length != record.metadataBytes()
                || PointRecord.checksum(bytes, bytes.length) != record.metadataChecksum()) {
            throw new IOException("Its copy of Flink's metadata is damaged.");
        }
        return new Loaded(record, bytes);
    }

    /** Fails unless every partition has its mark. */
    void requireMarks(List<Marked> marks) {
        List<CompletableFuture<?>> reads = new ArrayList<>();
        for (Marked marked : marks) {
            marked.groups().keySet().forEach(group -> reads.add(state().partition(marked.mark().placement(), group)
                    .mark(marked.mark().id()).get(List.of(RECORD))));
        }
        await("checking the pins of a resume point",
                CompletableFuture.allOf(reads.toArray(CompletableFuture<?>[]::new)));
    }

    private static String label(String jobName, JobID job, Image image) {
        return Labels.ofJob(jobName, job.toString()) + ", resume point of checkpoint " + image.checkpoint();
    }

    /** Pins an image's marks, and then stores it with the record that is made once they are pinned (RP1). */
    void store(JobID job, String jobName, Image image, Supplier<PointRecord> record) throws IOException {
        String label = label(jobName, job, image);
        long begun = System.nanoTime();
        Partition partition;
        String branch = Labels.newId();
        List<Row> rows = new ArrayList<>();
        try {
            pin(image, label);
            partition = partition(declarePoints(), job.toString());
            rows.add(new Row(RECORD, record.get().encode()));
            byte[] bytes = image.encoded();
            for (int start = 0; start < bytes.length; start += CHUNK_BYTES) {
                rows.add(new Row(chunkKey(start / CHUNK_BYTES),
                        Arrays.copyOfRange(bytes, start, Math.min(bytes.length, start + CHUNK_BYTES))));
            }
            write("storing a resume point", List.of(partition.open(branch, null, label)));
            for (Row row : rows) { // one at a time, because other writes to the shard wait for each
                write("storing a resume point", List.of(partition.write(branch, List.of(row))));
            }
            if (System.nanoTime() - begun > PINS_WITHOUT_RECORD.toNanos()) {
                throw new IOException("Storing it took more than " + PINS_WITHOUT_RECORD.toMinutes() + " minutes.");
            }
        } catch (IOException | RuntimeException e) {
            try {
                unpin(image.pointId(),
                        image.sources().stream().flatMap(marked -> marked.placements().stream()).toList());
            } catch (StoreException left) { // the cluster releases them later
                e.addSuppressed(left);
            }
            throw e;
        }
        // After a failure here the record may exist, so the pins stay.
        write("storing a resume point",
                List.of(partition.mark(branch, image.pointId(), label, rows.size()), partition.close(branch)));
    }

    private void pin(Image image, String label) {
        List<Mutation> calls = new ArrayList<>();
        for (Marked marked : image.sources()) {
            marked.groups().keySet().forEach(group -> calls.add(state().partition(marked.mark().placement(), group)
                    .copy(marked.mark().id(), image.pointId(), label)));
        }
        write("pinning a checkpoint's marks", calls);
    }

    /** Deletes the record, and then releases the pins (RP2). */
    void delete(JobID job, Stored point) {
        write("deleting a resume point", List.of(partition(declarePoints(), job.toString()).release(point.id)));
        unpin(point.id, point.record.pins());
    }

    private void unpin(String id, List<Placement> pins) {
        List<Mutation> calls = new ArrayList<>();
        pins.forEach(placement -> placement.range().forEach(
                group -> calls.add(state().partition(placement, group).release(id))));
        write("releasing the pins of a resume point", calls);
    }

    private void write(String doing, List<Mutation> calls) {
        await(doing, connection().client().write(calls));
    }

    /** Ends its client. A later use makes a new one. */
    @Override
    public void close() {
        if (connection != null) {
            connection.close();
        }
        connection = null;
        state = null;
    }
}
