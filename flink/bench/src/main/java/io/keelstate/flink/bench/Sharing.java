package io.keelstate.flink.bench;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.KeelstateOptions;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.SplittableRandom;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;

/**
 * What resume points and neighbours cost a job. The differences are smaller than those between JVMs, so the sides take
 * turns in one.
 */
final class Sharing {
    private static final long KEYS = Long.getLong("keys", 20_000);
    private static final int VALUE_LONGS = 12;
    private static final int SECONDS = Integer.getInteger("seconds", 30);
    private static final long TURN_MILLIS = 2500;
    private static final long STEP_MILLIS = 100;
    /** What a source gives instead of a record. If it blocked, it would hold up checkpoints. */
    private static final long NOTHING = -1;
    /** How many more records the source of each job may give, by its keyspace. */
    private static final Map<String, AtomicLong> ALLOWED = new ConcurrentHashMap<>();

    private final LocalCluster cluster;
    private final Rig rig;

    Sharing(LocalCluster cluster, Path dir) throws Exception {
        System.setProperty("flink.taskmanager.memory.segment-size", "4kb"); // barriers wait behind full buffers
        this.cluster = cluster;
        rig = new Rig("keelstate", cluster.endpoints(), 2, 256, dir);
    }

    /** A job that rewrites values which do not compress. It has a keyspace of its own, and begins without input. */
    private final class Job {
        private final String keyspace;
        private final AtomicLong allowed = new AtomicLong();
        private final JobID id;
        /** The means of its turns. */
        private double rate;
        private double millis;

        Job(String keyspace, long keys, Configuration config) throws Exception {
            this.keyspace = keyspace;
            ALLOWED.put(keyspace, allowed);
            StreamExecutionEnvironment env = rig.environment(config.set(KeelstateOptions.KEYSPACE, keyspace));
            env.fromSource(new DataGeneratorSource<>(n -> emit(keyspace, n), Long.MAX_VALUE, Types.LONG),
                    WatermarkStrategy.noWatermarks(), "numbers").filter(n -> n != NOTHING).map(n -> value(n, keys))
                    .keyBy(value -> value[0], Types.LONG).reduce((old, value) -> value).sinkTo(new DiscardingSink<>());
            id = rig.submit(env);
        }

        long checkpoints() throws Exception {
            return rig.flink.getExecutionGraph(id).get().getCheckpointStatsSnapshot().getCounts()
                    .getNumberOfCompletedCheckpoints();
        }

        /** Runs at full speed with one checkpoint. Returns the records per second and the checkpoint's milliseconds. */
        double[] turn() throws Exception {
            long start = System.nanoTime();
            allowed.set(Long.MAX_VALUE);
            Thread.sleep(TURN_MILLIS / 3);
            long triggered = System.nanoTime();
            rig.flink.triggerCheckpoint(id).get();
            double millis = (System.nanoTime() - triggered) / 1e6;
            Thread.sleep(TURN_MILLIS / 3);
            return new double[] {(Long.MAX_VALUE - allowed.getAndSet(0)) * 1e9 / (System.nanoTime() - start), millis};
        }

        /** Gives it 5,000 records a second. */
        void pace(long millis) throws InterruptedException {
            for (long end = System.nanoTime() + millis * 1_000_000; end - System.nanoTime() > 0;) {
                allowed.set(5 * STEP_MILLIS);
                Thread.sleep(STEP_MILLIS);
            }
        }

        /** The first value of a column of keelctl job. */
        long shown(String command, String column) {
            return Long.parseLong(cluster.keelctl("job", command, id.toString(), "--keyspace", keyspace, "-o", "jsonl")
                    .replaceFirst("(?s).*?\"" + column + "\":(\\d+).*", "$1"));
        }
    }

    private static long emit(String keyspace, long n) {
        if (ALLOWED.get(keyspace).getAndUpdate(left -> Math.max(0, left - 1)) > 0) {
            return n;
        }
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(2));
        return NOTHING;
    }

    private static long[] value(long n, long keys) {
        SplittableRandom random = new SplittableRandom(n);
        long[] value = new long[VALUE_LONGS];
        Arrays.setAll(value, i -> i == 0 ? random.nextLong(keys) : random.nextLong());
        return value;
    }

    private static Configuration checkpointsEvery(Duration interval) {
        return new Configuration().set(CheckpointingOptions.CHECKPOINTING_INTERVAL, interval);
    }

    /** One of the two jobs takes a point every 15 s, which is at about every third of its checkpoints. */
    void points() throws Exception {
        Configuration manual = checkpointsEvery(Duration.ofHours(1))
                .set(CheckpointingOptions.MIN_PAUSE_BETWEEN_CHECKPOINTS, Duration.ofHours(1))
                .set(KeelstateOptions.RESUME_POINTS_INTERVAL, Duration.ofSeconds(15));
        Job with = new Job("with", KEYS, manual.clone());
        Job without = new Job("without", KEYS, manual.set(KeelstateOptions.RESUME_POINTS_KEEP, 0));
        rig.awaitTasks(with.id);
        rig.awaitTasks(without.id);
        List<Job> turns = Arrays.asList(without, with, with, without);
        Random random = new Random();
        long rounds = Math.max(1, SECONDS * 1000 / TURN_MILLIS);
        for (long round = -2; round < rounds; round++) { // the first two warm up
            Collections.shuffle(turns, random); // compactions would fall in step with a fixed order
            for (Job job : turns) {
                double[] turn = job.turn();
                job.rate += round < 0 ? 0 : turn[0] / (2 * rounds);
                job.millis += round < 0 ? 0 : turn[1] / (2 * rounds);
            }
        }
        while (with.shown("resume-points", "checkpoint") == with.checkpoints()) { // or they would share a version
            with.turn();
        }
        Counters.awaitIdleMachine();
        cluster.shards().forEach(shard -> cluster.keelctl("shard", "compact", shard));
        for (Job job : List.of(without, with)) {
            Trial.report(job.keyspace + "Rate", job.rate);
            Trial.report(job.keyspace + "Time", job.millis);
            Trial.report(job.keyspace + "Bytes", job.shown("list", "storedBytes") / (double) (1 << 20));
        }
    }

    /** A job in one TaskManager with one that would write new keys as fast as it can. */
    void neighbours() throws Exception {
        cluster.keelctl("quota", "set", "rate", "--mutations-per-second", "1000");
        cluster.keelctl("quota", "set", "cap", "--stored-bytes", "1MiB");
        Job job = new Job("free", KEYS, checkpointsEvery(Duration.ofMillis(200)));
        job.pace(2 * TURN_MILLIS);
        for (String side : List.of("alone", "rate", "cap", "cap", "rate", "alone")) {
            Job neighbour = side.equals("alone") ? null
                    : new Job(side, Long.MAX_VALUE, checkpointsEvery(Duration.ofSeconds(1)));
            if (neighbour != null) {
                neighbour.allowed.set(Long.MAX_VALUE);
                job.pace(2 * TURN_MILLIS);
            }
            long before = job.checkpoints();
            job.pace(SECONDS * 1000L / 3);
            Trial.report(side, job.checkpoints() - before);
            if (neighbour != null) {
                if (neighbour.shown("list", side.equals("rate") ? "throttled" : "refused") == 0) {
                    throw new IllegalStateException("The neighbour is not at its " + side + ".");
                }
                Trial.report(side + "Own", neighbour.checkpoints());
                rig.flink.cancelJob(neighbour.id).get();
                rig.flink.requestJobResult(neighbour.id).get();
            }
        }
    }
}
