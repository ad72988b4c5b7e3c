package io.keelstate.flink.bench;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.KeelstateOptions;
import java.nio.file.Path;
import java.time.Duration;
import java.util.SplittableRandom;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.runtime.checkpoint.CheckpointStatsSnapshot;
import org.apache.flink.runtime.checkpoint.StatsSummarySnapshot;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/**
 * What resume points and neighbours cost a job. The differences are smaller than those between JVMs, so the sides take
 * turns in one, and there and back, so that a drift cancels out.
 */
final class Sharing {
    private static final long STATE_BYTES = 50 << 20;
    private static final long PHASE_MILLIS = 1000L * Integer.getInteger("seconds", 15);
    /** About when the job has two points. */
    private static final long SETTLE_MILLIS = 6000;
    private static final long STEP_MILLIS = 100;

    private final LocalCluster cluster;
    private final Rig rig;
    private final Path node;

    Sharing(LocalCluster cluster, Path dir, Path node) throws Exception {
        System.setProperty("flink.taskmanager.memory.segment-size", "4kb"); // barriers wait behind full buffers
        this.cluster = cluster;
        this.node = node;
        rig = new Rig("keelstate", cluster.endpoints(), 2, 256, dir);
    }

    private static Configuration checkpointsEvery(long millis) {
        return new Configuration().set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofMillis(millis));
    }

    private CheckpointStatsSnapshot stats(JobID job) throws Exception {
        return rig.flink.getExecutionGraph(job).get().getCheckpointStatsSnapshot();
    }

    private void end(JobID job) throws Exception {
        rig.flink.cancelJob(job).get();
        rig.flink.requestJobResult(job).get();
    }

    /** A job at full speed. It takes a point every 5 s, which is twelve times as often as by default. */
    void points() throws Exception {
        for (String side : new String[] {"warmup", "without", "with", "with", "without"}) {
            Counters counters = new Counters(rig, STATE_BYTES, 1024, false);
            counters.start(1, checkpointsEvery(1000).set(KeelstateOptions.APPLICATION, "points")
                    .set(KeelstateOptions.RESUME_POINTS_INTERVAL, Duration.ofSeconds(5))
                    .set(KeelstateOptions.RESUME_POINTS_KEEP, side.equals("without") ? 0 : 2));
            Counters.perSecond(SETTLE_MILLIS);
            StatsSummarySnapshot before = stats(counters.job).getSummaryStats().getEndToEndDurationStats();
            double rate = 0;
            double tables = 0;
            for (long second = 0; second < PHASE_MILLIS / 1000; second++) {
                rate += Counters.perSecond(1000) * 1000 / PHASE_MILLIS;
                tables += 1000.0 * DiskUse.of(node).tables() / STATE_BYTES / PHASE_MILLIS;
            }
            StatsSummarySnapshot after = stats(counters.job).getSummaryStats().getEndToEndDurationStats();
            Trial.report(side + "Rate", rate);
            Trial.report(side
                    + "Time", (double) (after.getSum() - before.getSum()) / (after.getCount() - before.getCount()));
            Trial.report(side + "Tables", tables);
            if (cluster.keelctl("job", "resume-points").contains(counters.job.toString()) == side.equals("without")) {
                throw new IllegalStateException("The job " + side + " points is not so.");
            }
            end(counters.job);
            cluster.keelctl("state", "drop", "flink", "points", "--yes");
            Counters.awaitIdleMachine();
        }
    }

    /** A job at 5,000 records/s, in one TaskManager with one that would write new keys as fast as it can. */
    void neighbours() throws Exception {
        cluster.keelctl("quota", "set", "rate", "--mutations-per-second", "1000");
        cluster.keelctl("quota", "set", "cap", "--stored-bytes", "1MiB");
        Counters counters = new Counters(rig, STATE_BYTES, 1024, false);
        counters.fill(1, checkpointsEvery(250));
        pace(SETTLE_MILLIS);
        for (String side : new String[] {"alone", "rate", "cap", "cap", "rate", "alone"}) {
            JobID neighbour = side.equals("alone") ? null : startNeighbour(side);
            pace(SETTLE_MILLIS);
            long before = stats(counters.job).getCounts().getNumberOfCompletedCheckpoints();
            pace(PHASE_MILLIS);
            Trial.report(side, stats(counters.job).getCounts().getNumberOfCompletedCheckpoints() - before);
            if (neighbour != null) {
                Trial.report(side + "Own", stats(neighbour).getCounts().getNumberOfCompletedCheckpoints());
                if (!cluster.keelctl("job", "list", neighbour.toString(), "--columns", "throttled,refused")
                        .matches("(?s).*[1-9].*")) {
                    throw new IllegalStateException("The neighbour is not at its " + side + ".");
                }
                end(neighbour);
            }
        }
    }

    private static void pace(long millis) {
        for (long passed = 0; passed < millis; passed += STEP_MILLIS) {
            Counters.ALLOWED.set(5 * STEP_MILLIS);
            Counters.perSecond(STEP_MILLIS);
        }
    }

    private JobID startNeighbour(String keyspace) throws Exception {
        StreamExecutionEnvironment env =
                rig.environment(checkpointsEvery(1000).set(KeelstateOptions.KEYSPACE, keyspace));
        env.fromSource(new DataGeneratorSource<>(n -> new SplittableRandom(n).nextLong(), Long.MAX_VALUE, Types.LONG),
                WatermarkStrategy.noWatermarks(), "keys").keyBy(n -> n, Types.LONG).reduce(Long::sum)
                .sinkTo(new DiscardingSink<>());
        return rig.submit(env);
    }
}
