package io.keelstate.flink.bench;

import io.keelstate.client.testing.LocalCluster;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import javax.annotation.Nullable;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExternalizedCheckpointRetention;
import org.apache.flink.configuration.StateRecoveryOptions;

/** One measurement in a JVM of its own, with new nodes. Its arguments are the kind, the backend and a variant. It prints name=value lines. */
public final class Trial implements AutoCloseable {
    private static final long MIB = 1 << 20;
    private static final int SHARDS = 4;
    private static final int RETAINED = 3;
    private static final long NEXMARK_EVENTS = Long.getLong("events", 2_000_000);
    private static final long SQL_EVENTS = Long.getLong("events", 150_000);
    private static final int OVERWRITES = Integer.getInteger("overwrites", 12);
    private static final int SECONDS = Integer.getInteger("seconds", 30);

    private final Path dir = Path.of(System.getProperty("java.io.tmpdir"));
    private final String backend;
    private final LocalCluster cluster;
    private final List<String> endpoints;
    @Nullable
    private final S3Server s3;

    private Trial(String backend, String variant) throws IOException, InterruptedException {
        s3 = variant.endsWith("-s3") ? new S3Server(dir) : null;
        this.backend = backend;
        int nodes = variant.endsWith("-one-node") ? 1 : 3;
        cluster = !backend.equals("keelstate") ? null : variant.endsWith("-1ms")
                ? LocalCluster.startAway(nodes, SHARDS, Duration.ofMillis(1)) : LocalCluster.start(nodes, SHARDS);
        endpoints = cluster == null ? List.of() : cluster.endpoints();
    }

    public static void main(String[] args) {
        int status = 0;
        try (Trial trial = new Trial(args[1], args[2])) {
            switch (args[0]) {
                case "rates" -> trial.rates(args[2].split("-"));
                case "scale" -> trial.scale(Long.parseLong(args[2]) * MIB);
                case "lifecycle" -> trial.lifecycle(Long.parseLong(args[2].split("-")[0]) * MIB);
                case "nexmark" -> trial.nexmark(args[2]);
                case "sql" -> trial.sql(args[2]);
                case "large" -> trial.large(args[2].startsWith("v2"));
                case "disk" -> trial.disk(Long.parseLong(args[2]) * MIB);
                case "points" -> new Sharing(trial.cluster, trial.dir).points();
                case "neighbours" -> new Sharing(trial.cluster, trial.dir).neighbours();
                default -> throw new IllegalArgumentException("no trial " + args[0]);
            }
        } catch (Exception e) {
            e.printStackTrace();
            status = 1;
        }
        report("status", status);
        System.out.flush();
        Runtime.getRuntime().halt(status);
    }

    /** Waits until the nodes have ended, so that they neither disturb the next trial nor leave files behind. */
    @Override
    public void close() {
        if (cluster != null) {
            cluster.close();
        }
        if (s3 != null) {
            s3.close();
        }
    }

    static void report(String name, Object value) {
        System.out.println(name + "=" + value);
    }

    private static double millisSince(long startNanos, long endNanos) {
        return (endNanos - startNanos) / 1e6;
    }

    private Meter meter() {
        return new Meter(cluster != null ? cluster.processes()
                : s3 != null ? List.of(s3.process.toHandle()) : List.of());
    }

    private static Configuration checkpointsEvery(int seconds) {
        return new Configuration().set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofSeconds(seconds));
    }

    /** A synchronous job at full speed. The variant is the state in MiB, the access, and maybe "limited". */
    private void rates(String[] variant) throws Exception {
        boolean limited = List.of(variant).contains("limited");
        if (limited) { // the nodes have started, and stay outside
            Files.writeString(Path.of(System.getProperty("cgroup"), "cgroup.procs"),
                    String.valueOf(ProcessHandle.current().pid()));
        }
        System.setProperty("flink.taskmanager.memory.segment-size", "4kb"); // barriers wait behind few records
        Rig rig = new Rig(backend, endpoints, 2, limited ? 96 : 256, dir);
        Counters counters = new Counters(rig, Long.parseLong(variant[0]) * MIB, 1024, false);
        counters.access = Access.valueOf(variant[1].toUpperCase(Locale.ROOT));
        counters.fill(2, checkpointsEvery(10));
        meter().report(counters, SECONDS);
        report("checkpoint", rig.checkpointMillis(counters.job, SECONDS / 10));
    }

    /** A checkpoint of 1,000 changes, a recovery, and a rescale from two subtasks to three. */
    private void scale(long stateBytes) throws Exception {
        System.setProperty("flink.taskmanager.memory.segment-size", "4kb"); // a slow job would take minutes to empty larger buffers
        Rig rig = new Rig(backend, endpoints, 3, 256, dir);
        Configuration config = checkpointsEvery(3600).set(CheckpointingOptions.MIN_PAUSE_BETWEEN_CHECKPOINTS, Duration.ofHours(1))
                .set(CheckpointingOptions.EXTERNALIZED_CHECKPOINT_RETENTION, ExternalizedCheckpointRetention.RETAIN_ON_CANCELLATION);
        Counters counters = new Counters(rig, stateBytes, 1024, false);
        counters.fill(2, config);
        Counters.perSecond(5000);
        double before = Counters.perSecond(5000);
        report("rate", before);
        Counters.ALLOWED.set(0);
        counters.awaitProcessed();
        double[] checkpoints = new double[7];
        String last = rig.flink.triggerCheckpoint(counters.job).get();
        Counters.awaitIdleMachine();
        for (int i = 0; i < checkpoints.length; i++) {
            Counters.ALLOWED.set(1000);
            counters.awaitProcessed();
            long start = System.nanoTime();
            last = rig.flink.triggerCheckpoint(counters.job).get();
            checkpoints[i] = millisSince(start, System.nanoTime());
        }
        Arrays.sort(checkpoints);
        report("checkpoint", checkpoints[checkpoints.length / 2]);

        Counters.FAIL.set(true);
        Counters.ALLOWED.set(Long.MAX_VALUE);
        counters.await(() -> Counters.failedNanos != 0 && Counters.FIRST_RECORD.size() == 2);
        report("recovery", millisSince(Counters.failedNanos, Collections.max(Counters.FIRST_RECORD.values())));

        rig.flink.cancelJob(counters.job).get();
        rig.flink.requestJobResult(counters.job).get();
        long start = System.nanoTime();
        counters.start(3, config.set(StateRecoveryOptions.SAVEPOINT_PATH, last));
        counters.await(() -> Counters.FIRST_RECORD.size() == 3);
        report("rescale", millisSince(start, Collections.max(Counters.FIRST_RECORD.values())));
        counters.await(() -> Counters.perSecond(1000) >= 0.8 * before || millisSince(start, System.nanoTime()) > 120_000);
        report("back", millisSince(start, System.nanoTime()));
    }

    private void lifecycle(long stateBytes) throws Exception {
        System.setProperty("flink.taskmanager.memory.segment-size", "4kb"); // barriers wait behind few records
        new Lifecycle(new Rig(backend, endpoints, 3, 256, dir), cluster, stateBytes).run();
    }

    private void nexmark(String query) throws Exception {
        Rig rig = new Rig(backend, endpoints, 1, 1024, dir);
        report(Nexmark.run(rig, query, NEXMARK_EVENTS, false));
    }

    /** A query with async state of ten times the managed memory. */
    private void sql(String query) throws Exception {
        long cacheMib = 16;
        System.setProperty("flink.taskmanager.memory.segment-size", "4kb"); // few untimed events wait in buffers
        Rig rig = new Rig(backend, endpoints, 1, cacheMib, dir);
        report(LargeSql.run(rig, query, 10 * cacheMib * MIB / LargeSql.VALUE_BYTES, SQL_EVENTS));
    }

    private static void report(Nexmark.Result result) {
        report("rate", result.eventsPerSecond());
        report("result", result.rows() + " rows, digest " + Long.toHexString(result.digest()));
    }

    /** State of ten times the managed memory. */
    private void large(boolean async) throws Exception {
        long cacheMib = 64;
        Rig rig = new Rig(backend, endpoints, 1, cacheMib, dir);
        Counters counters = new Counters(rig, 10 * cacheMib * MIB, 512, async);
        counters.fill(1, checkpointsEvery(10));
        meter().report(counters, SECONDS);
        System.gc();
        report("heap", (double) (Runtime.getRuntime().totalMemory() - Runtime.getRuntime().freeMemory()) / MIB);
    }

    /** Overwrites the state as fast as the cluster takes it. */
    private void disk(long stateBytes) throws Exception {
        System.setProperty("flink." + CheckpointingOptions.MAX_RETAINED_CHECKPOINTS.key(), String.valueOf(RETAINED)); // a job's own is ignored
        Rig rig = new Rig(backend, endpoints, 1, 256, dir);
        Counters counters = new Counters(rig, stateBytes, 1024, false);
        counters.blind = true;
        counters.fill(1, checkpointsEvery(5));
        File node = new File(dir.toFile().listFiles((parent, name) -> name.startsWith("keelstate-java"))[0], "n1");
        long start = System.nanoTime();
        for (int third = 1; third <= 3; third++) {
            long most = 0;
            long total = 0;
            long end = Gauges.sum("bytesWritten") + OVERWRITES * stateBytes / 3;
            while (Gauges.sum("bytesWritten") < end) {
                counters.requireRunning();
                Thread.sleep(1000);
                DiskUse use = DiskUse.of(node.toPath());
                most = Math.max(most, use.tables());
                total = Math.max(total, use.all());
            }
            report("tables" + third, (double) most / stateBytes);
            report("all" + third, (double) total / stateBytes);
        }
        report("rate", 1000.0 * OVERWRITES * stateBytes / MIB / millisSince(start, System.nanoTime()));
        long marks = cluster.keelctl("mark", "list", "--columns", "id").lines().count() - 1;
        if (marks < RETAINED) {
            throw new IllegalStateException("The cluster has " + marks + " marks, but the job should retain " + RETAINED + " checkpoints.");
        }
    }
}
