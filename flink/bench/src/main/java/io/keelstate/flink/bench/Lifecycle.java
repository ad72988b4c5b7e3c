package io.keelstate.flink.bench;

import io.keelstate.client.testing.LocalCluster;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExternalizedCheckpointRetention;
import org.apache.flink.configuration.StateRecoveryOptions;

/** Takes the {@link Passes} job at full speed through a failure, a rescale, a split and a merge, and times each. */
final class Lifecycle {
    /** What it reports, in seconds but for the last. */
    static final List<String> FIGURES = List.of("fill", "checkpoint", "recovery", "rescale", "refill", "split", "merge",
            "check", "nodeMemory");
    /** More records than Flink's buffers hold. */
    private static final long IN_FLIGHT = 20_000;

    private final Rig rig;
    private final LocalCluster cluster;
    private final long keys;
    private final Configuration config = new Configuration()
            .set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofSeconds(10))
            .set(CheckpointingOptions.EXTERNALIZED_CHECKPOINT_RETENTION,
                    ExternalizedCheckpointRetention.RETAIN_ON_CANCELLATION);
    private JobID job;
    private long begun;

    Lifecycle(Rig rig, LocalCluster cluster, long stateBytes) {
        this.rig = rig;
        this.cluster = cluster;
        keys = stateBytes / Passes.VALUE_BYTES;
    }

    void run() throws Exception {
        begun = System.nanoTime();
        job = Passes.start(rig, keys, 2, config);
        step("fill", () -> Passes.NEWEST.get() >= keys + IN_FLIGHT);
        rig.flink.triggerCheckpoint(job).get();
        report("checkpoint", rig.checkpointMillis(job, 3) / 1e3);

        Passes.FAIL.set(true);
        await(() -> Passes.failedNanos != 0 && Passes.FIRST_RECORD.size() == 2);
        report("recovery", (Collections.max(Passes.FIRST_RECORD.values()) - Passes.failedNanos) / 1e9);

        String checkpoint = rig.stopAtCheckpoint(job);
        begun = System.nanoTime();
        job = Passes.start(rig, keys, 3, config.set(StateRecoveryOptions.SAVEPOINT_PATH, checkpoint));
        step("rescale", () -> Passes.FIRST_RECORD.size() == 3);
        step("refill", () -> Gauges.sum("diskFilled") == 3);

        operation("split", "split " + cluster.shards().get(0));
        List<String> shards = cluster.shards();
        operation("merge", "merge " + shards.get(0) + " " + shards.get(1));

        // The last pass is read from the cluster, by tasks whose disks start empty.
        checkpoint = rig.stopAtCheckpoint(job);
        Passes.lastPass = Passes.NEWEST.get() + 1;
        begun = System.nanoTime();
        job = Passes.start(rig, keys, 2, config.set(StateRecoveryOptions.SAVEPOINT_PATH, checkpoint));
        step("check", () -> Passes.CHECKED.sum() >= keys);
        if (rig.flink.getExecutionGraph(job).get().getCheckpointStatsSnapshot().getCounts()
                .getNumberOfRestoredCheckpoints() != 1) {
            throw new IllegalStateException("The job has restarted in its last pass, so some keys counted twice.");
        }
        report("nodeMemory", Meter.peakMib(cluster.processes()));
    }

    private void operation(String name, String command) throws Exception {
        CompletableFuture<String> done = CompletableFuture.supplyAsync(
                () -> cluster.keelctl(("shard " + command + " --yes --wait 10m").split(" ")));
        step(name, done::isDone);
        done.get();
    }

    private void await(BooleanSupplier condition) throws Exception {
        while (!condition.getAsBoolean()) {
            rig.requireRunning(job);
            Thread.sleep(20);
        }
    }

    private void step(String name, BooleanSupplier done) throws Exception {
        await(done);
        report(name, (System.nanoTime() - begun) / 1e9);
    }

    private void report(String name, double value) {
        System.err.println(name + ": " + value + ", at record " + Passes.NEWEST.get());
        Trial.report(name, value);
        begun = System.nanoTime();
    }
}
