package io.keelstate.flink.bench;

import io.keelstate.flink.KeelstateOptions;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.stream.StreamSupport;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.PipelineOptions;
import org.apache.flink.configuration.RestOptions;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.runtime.checkpoint.AbstractCheckpointStats;
import org.apache.flink.runtime.execution.ExecutionState;
import org.apache.flink.runtime.executiongraph.AccessExecutionGraph;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/** Flink in this JVM with one backend. Every backend gets the same managed memory, and checkpoints on the local disk. */
final class Rig {
    private static final String LOOPBACK = "127.0.0.1";
    private static final long POLL_MILLIS = 100;

    final Configuration config = new Configuration();
    final MiniCluster flink;

    /** @param endpoints those of Keelstate, if that is the backend */
    Rig(String backend, List<String> endpoints, int slots, long slotMib, Path dir) throws Exception {
        config.set(StateBackendOptions.STATE_BACKEND, backend);
        if (!endpoints.isEmpty()) {
            config.set(KeelstateOptions.ENDPOINTS, endpoints);
        }
        config.set(TaskManagerOptions.MANAGED_MEMORY_SIZE, MemorySize.ofMebiBytes(slots * slotMib));
        config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.resolve("checkpoints").toUri().toString());
        config.set(CheckpointingOptions.INCREMENTAL_CHECKPOINTS, true);
        config.set(PipelineOptions.OBJECT_REUSE, true);
        config.set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay");
        config.set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ZERO);
        config.set(RestOptions.BIND_PORT, "0");
        config.setString("metrics.reporter.gauges.factory.class", Gauges.class.getName());
        System.getProperties().stringPropertyNames().stream().filter(key -> key.startsWith("flink."))
                .forEach(key -> config.setString(key.substring("flink.".length()), System.getProperty(key)));
        flink = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(config).setNumSlotsPerTaskManager(slots)
                .setCommonBindAddress(LOOPBACK).build());
        flink.start();
    }

    StreamExecutionEnvironment environment(Configuration extra) {
        Configuration job = new Configuration(config);
        job.addAll(extra);
        return new StreamExecutionEnvironment(job).setParallelism(1);
    }

    JobID submit(StreamExecutionEnvironment env) throws Exception {
        return flink.submitJob(env.getStreamGraph().getJobGraph()).get().getJobID();
    }

    /** Waits until all tasks of a job run. Flink refuses to trigger a checkpoint earlier. */
    void awaitTasks(JobID job) throws Exception {
        while (!tasksRun(job)) {
            requireRunning(job);
            Thread.sleep(POLL_MILLIS);
        }
    }

    private boolean tasksRun(JobID job) throws Exception {
        AccessExecutionGraph graph = flink.getExecutionGraph(job).get();
        return graph.getState() == JobStatus.RUNNING
                && StreamSupport.stream(graph.getAllExecutionVertices().spliterator(), false)
                        .allMatch(task -> task.getExecutionState() == ExecutionState.RUNNING);
    }

    /** The mean duration of the newest completed checkpoints. */
    double checkpointMillis(JobID job, int count) throws Exception {
        return flink.getExecutionGraph(job).get().getCheckpointStatsSnapshot().getHistory().getCheckpoints().stream()
                .filter(checkpoint -> checkpoint.getStatus().isCompleted()).limit(Math.max(1, count))
                .mapToLong(AbstractCheckpointStats::getEndToEndDuration).average().orElse(Double.NaN);
    }

    void requireRunning(JobID job) throws Exception {
        if (flink.getJobStatus(job).get().isTerminalState()) {
            awaitEnd(job);
        }
    }

    /** Cancels a job that retains its checkpoints, and returns the path of the last one. */
    String stopAtCheckpoint(JobID job) throws Exception {
        flink.triggerCheckpoint(job).get();
        flink.cancelJob(job).get();
        flink.requestJobResult(job).get();
        return flink.getArchivedExecutionGraph(job).get().getCheckpointStatsSnapshot().getHistory()
                .getLatestCompletedCheckpoint().getExternalPath();
    }

    /** Throws what made the job fail. */
    void awaitEnd(JobID job) throws Exception {
        flink.requestJobResult(job).get().toJobExecutionResult(getClass().getClassLoader());
    }
}
