package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;

import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.ConfigOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExternalizedCheckpointRetention;
import org.apache.flink.configuration.HeartbeatManagerOptions;
import org.apache.flink.configuration.JobManagerOptions;
import org.apache.flink.configuration.RestOptions;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.configuration.RpcOptions;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.core.execution.RecoveryClaimMode;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.execution.ExecutionState;
import org.apache.flink.runtime.highavailability.nonha.embedded.HaLeadershipControl;
import org.apache.flink.runtime.jobmaster.JobResult;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.function.ThrowingRunnable;

/** A job on a MiniCluster. Only its configuration names the backend, and only the test triggers its checkpoints. */
final class Job implements AutoCloseable {
    private static final ConfigOption<Long> BATCH_TIMEOUT =
            ConfigOptions.key("execution.async-state.active-buffer-timeout").longType().noDefaultValue();
    private static MiniCluster shared;

    final Feed feed = new Feed();
    private final MiniCluster flink;
    private final JobID id;

    /** The keyed part between the source and the sink. */
    interface Pipeline extends Function<DataStream<Long>, DataStream<String>> {}

    Job(Configuration config, int parallelism, Pipeline pipeline) throws Exception {
        this(shared(), config, parallelism, pipeline);
    }

    @SuppressWarnings("deprecation")
    Job(MiniCluster flink, Configuration config, int parallelism, Pipeline pipeline) throws Exception {
        this.flink = flink;
        StreamExecutionEnvironment env = new StreamExecutionEnvironment(config);
        env.setParallelism(parallelism).setMaxParallelism(6).setBufferTimeout(5);
        pipeline.apply(env.addSource(new Feed.Source(feed)).uid("source"))
                .transform("sink", Types.VOID, new Feed.Sink(feed)).uid("sink").setParallelism(1).disableChaining();
        id = Await.result(flink.submitJob(env.getStreamGraph().getJobGraph())).getJobID();
    }

    private static synchronized MiniCluster shared() throws Exception {
        if (shared == null) {
            MiniCluster started = startFlink(MiniCluster.HaServices.CONFIGURED);
            Runtime.getRuntime().addShutdownHook(new Thread(() -> started.closeAsync().orTimeout(10, TimeUnit.SECONDS).join()));
            shared = started;
        }
        return shared;
    }

    static MiniCluster startFlink(MiniCluster.HaServices availability) throws Exception {
        return startFlink(availability, new Configuration());
    }

    static MiniCluster startFlink(MiniCluster.HaServices availability, Configuration config) throws Exception {
        config.set(RestOptions.BIND_ADDRESS, "127.0.0.1").set(RestOptions.ADDRESS, "127.0.0.1")
                .set(JobManagerOptions.BIND_HOST, "127.0.0.1").set(TaskManagerOptions.BIND_HOST, "127.0.0.1")
                .set(HeartbeatManagerOptions.HEARTBEAT_TIMEOUT, Duration.ofMinutes(5)).set(RpcOptions.ASK_TIMEOUT_DURATION, Duration.ofMinutes(2));
        MiniCluster flink = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(config).setCommonBindAddress("127.0.0.1")
                .withRandomPorts().setNumSlotsPerTaskManager(8).setHaServices(availability).build());
        flink.start();
        return flink;
    }

    static Configuration config(LocalCluster cluster, CacheMode mode, Path dir) {
        return Stored.newApplication(cluster, mode).set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.toUri().toString())
                .set(CheckpointingOptions.CHECKPOINTING_INTERVAL, Duration.ofDays(10_000))
                // Flink 2.3 takes a job's first checkpoint after this pause, whatever the interval.
                .set(CheckpointingOptions.MIN_PAUSE_BETWEEN_CHECKPOINTS, Duration.ofDays(300))
                .set(BATCH_TIMEOUT, 5L) // the default holds a small batch back for a second
                .set(RestartStrategyOptions.RESTART_STRATEGY, "fixed-delay").set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_ATTEMPTS, 3)
                .set(RestartStrategyOptions.RESTART_STRATEGY_FIXED_DELAY_DELAY, Duration.ZERO);
    }

    static Configuration retaining(Configuration config) {
        return config.clone().set(CheckpointingOptions.EXTERNALIZED_CHECKPOINT_RETENTION, ExternalizedCheckpointRetention.RETAIN_ON_CANCELLATION);
    }

    static Configuration from(String path, RecoveryClaimMode claim, Configuration config) {
        Configuration restoring = config.clone().set(StateRecoveryOptions.SAVEPOINT_PATH, path);
        restoring.setString(StateRecoveryOptions.RESTORE_MODE.key(), claim.name()); // its type differs by release
        return restoring;
    }

    JobID id() {
        return id;
    }

    /** Returns when the source has emitted the numbers below the limit. */
    Job emit(long limit) throws Exception {
        feed.allowed = limit;
        await(() -> assertThat(feed.position).isEqualTo(limit));
        await(() -> assertThat(flink.getExecutionGraph(id).get().getAllExecutionVertices())
                .allMatch(task -> task.getExecutionState() == ExecutionState.RUNNING));
        return this;
    }

    /** Waits for a condition, or reports why the job has ended. */
    void await(ThrowingRunnable<Exception> assertion) throws Exception {
        CompletableFuture<JobResult> result = flink.requestJobResult(id);
        boolean ended = Await.value(() -> {
            if (result.isDone() && !result.isCompletedExceptionally()) {
                return true;
            }
            assertion.run();
            return false;
        });
        if (ended) {
            throw new AssertionError("The job has ended.", result.get().getSerializedThrowable().orElse(null));
        }
    }

    CompletableFuture<String> startCheckpoint() {
        return flink.triggerCheckpoint(id);
    }

    /** Returns its path. */
    String checkpoint() throws Exception {
        return Await.result(startCheckpoint());
    }

    String stopWithSavepoint(Path dir, SavepointFormatType format) throws Exception {
        return Await.result(flink.stopWithSavepoint(id, dir.toUri().toString(), false, format));
    }

    void failTask() throws Exception {
        restartAfter(() -> feed.failing.set(true));
    }

    void failJobManager() throws Exception {
        HaLeadershipControl leaders = flink.getHaLeadershipControl().orElseThrow();
        restartAfter(() -> {
            Await.result(leaders.revokeJobMasterLeadership(id));
            Await.result(leaders.grantJobMasterLeadership(id));
        });
    }

    void restartAfter(ThrowingRunnable<Exception> failure) throws Exception {
        int starts = feed.starts.get();
        failure.run();
        await(() -> assertThat(feed.starts.get()).isGreaterThan(starts));
        emit(feed.allowed);
    }

    /** Ends the input at the limit and returns the committed output. */
    List<String> finish(long limit) throws Exception {
        feed.allowed = limit;
        feed.ending = true;
        Await.result(flink.requestJobResult(id)).toJobExecutionResult(getClass().getClassLoader());
        return feed.committed;
    }

    void cancel() throws Exception {
        CompletableFuture<JobResult> result = flink.requestJobResult(id);
        flink.cancelJob(id); // it fails for a job that has ended
        Await.result(result);
    }

    @Override
    public void close() {
        assertThatCode(this::cancel).doesNotThrowAnyException();
    }
}
