package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.core.execution.RecoveryClaimMode;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.state.storage.FileSystemCheckpointStorage;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** What jobs do on Flink 1.20 and no longer can on Flink 2. */
@SuppressWarnings("deprecation")
class RemovedApisTest {
    @TempDir
    Path dir;
    private Configuration config;
    private String elsewhere;

    @BeforeEach
    void configure() {
        config = Job.config(LocalCluster.shared(), CacheMode.DISK, dir.resolve("configured"))
                .set(RestartStrategyOptions.RESTART_STRATEGY, "none");
        elsewhere = "file:" + dir.resolve("elsewhere");
    }

    private Job job(Consumer<StreamExecutionEnvironment> code) throws Exception {
        return new Job(config, 1, counting(code));
    }

    private static Job.Pipeline counting(Consumer<StreamExecutionEnvironment> code) {
        return in -> {
            code.accept(in.getExecutionEnvironment());
            return Counting.PIPELINE.apply(in);
        };
    }

    private void assertRefused(Consumer<StreamExecutionEnvironment> code, String remedy) throws Exception {
        try (Job job = job(code)) {
            assertThatThrownBy(() -> job.finish(20)).hasStackTraceContaining(remedy);
            assertThat(job.feed.seen).isEmpty();
        }
    }

    private void assertCheckpointsElsewhere(Consumer<StreamExecutionEnvironment> code) throws Exception {
        try (Job job = job(code)) {
            assertThat(job.emit(20).checkpoint()).startsWith(elsewhere);
            new Points(LocalCluster.shared()).await(job.id(), 1);
            Counting.finish(job, 40);
        }
    }

    private KeelstateStateBackend backend() {
        return new KeelstateStateBackend().configure(config, getClass().getClassLoader());
    }

    @Test
    void directoryInTheCodeWins() throws Exception {
        assertCheckpointsElsewhere(env -> env.getCheckpointConfig().setCheckpointStorage(elsewhere));
    }

    @Test
    void storageObjectIsRefusedUntilTheConfigurationAgrees() throws Exception {
        Consumer<StreamExecutionEnvironment> code =
                env -> env.getCheckpointConfig().setCheckpointStorage(new FileSystemCheckpointStorage(elsewhere));
        assertRefused(code, "execution.checkpointing.dir to " + elsewhere);
        config.removeConfig(CheckpointingOptions.CHECKPOINTS_DIRECTORY);
        assertRefused(code, "would go to the JobManager's memory");
        assertRefused(env -> env.getCheckpointConfig().setCheckpointStorage(new JobManagerCheckpointStorage(1 << 23)),
                "execution.checkpointing.dir to a directory");
        config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, elsewhere);
        assertCheckpointsElsewhere(code);
    }

    @Test
    void backendInTheCodeWorks() throws Exception {
        config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, elsewhere)
                .removeConfig(StateBackendOptions.STATE_BACKEND);
        assertCheckpointsElsewhere(env -> env.setStateBackend(backend()));
    }

    @Test
    void backendInTheCodeRefusesSettingsThatItWasNotGiven() throws Exception {
        KeelstateStateBackend backend = backend();
        assertRefused(env -> env.setStateBackend(backend).getCheckpointConfig().setCheckpointStorage(elsewhere),
                "Remove that call");
        assertRefused(env -> env.setStateBackend(backend).setDefaultSavepointDirectory(elsewhere),
                "savepoint-dir would be ignored");
        assertRefused(env -> env.setStateBackend(backend).enableChangelogStateBackend(true), "logs changes itself");
        config.set(KeelstateOptions.KEYSPACE, "other");
        assertRefused(env -> env.setStateBackend(backend), "keyspace would be ignored");
    }

    @Test
    void backendInTheCodeRefusesAnotherValueInTheJob() throws Exception {
        KeelstateStateBackend backend = backend();
        config.set(KeelstateOptions.APPLICATION, "other");
        assertRefused(env -> env.setStateBackend(backend), "application would be ignored: it is other");
    }

    @Test
    @SuppressWarnings("try") // MiniCluster.close may be interrupted
    void backendInTheCodeAddsToTheSettingsOfTheClusterAndOverridesThem() throws Exception {
        config.set(CheckpointingOptions.SAVEPOINT_DIRECTORY, dir.toUri().toString());
        Configuration own = new Configuration().set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, elsewhere)
                .set(CheckpointingOptions.SAVEPOINT_DIRECTORY, elsewhere)
                .set(KeelstateOptions.APPLICATION, config.get(KeelstateOptions.APPLICATION) + "-own");
        KeelstateStateBackend backend = new KeelstateStateBackend().configure(own, getClass().getClassLoader());
        try (MiniCluster flink = Job.startFlink(MiniCluster.HaServices.CONFIGURED, config.clone());
                Job job = new Job(flink, config, 1, counting(env -> env.setStateBackend(backend)))) {
            assertThat(job.emit(20).checkpoint()).startsWith(elsewhere);
            config.addAll(own);
            assertThat(new Stored(config).marks()).isNotEmpty();
            Counting.finish(job, 40);
        }
    }

    @Test
    void backendInTheCodeTakesTheSettingsOfTheEnvironment() throws Exception {
        assertCheckpointsElsewhere(env -> {
            env.getCheckpointConfig().setCheckpointStorage(elsewhere);
            env.setStateBackend(
                    new KeelstateStateBackend().configure(env.getConfiguration(), getClass().getClassLoader()));
        });
        assertThatThrownBy(() -> new KeelstateStateBackend().createCheckpointStorage(new JobID()))
                .hasMessageContaining("such as those from -D");
    }

    @Test
    void oldKeysInFlinkConfYamlWork() throws Exception {
        String node = LocalCluster.shared().endpoints().get(0);
        Files.write(dir.resolve("flink-conf.yaml"), List.of("state.backend: keelstate",
                "state.backend.keelstate.endpoints: " + node + "," + node, "state.checkpoints.dir: " + elsewhere,
                "execution.checkpointing.interval: 10000 d", "execution.checkpointing.min-pause: 300 d"));
        try {
            config = GlobalConfiguration.loadConfiguration(dir.toString());
            assertCheckpointsElsewhere(env -> {});
        } finally {
            GlobalConfiguration.setStandardYaml(true);
        }
    }

    @Test
    void legacyRestoreLeavesTheCheckpointWhole() throws Exception {
        String path;
        try (Job job = new Job(Job.retaining(config), 2, Counting.PIPELINE)) {
            path = job.emit(20).checkpoint();
        }
        Map<String, String> marks = new Stored(config).marks();
        for (int parallelism = 1; parallelism <= 2; parallelism++) {
            try (Job job = new Job(Job.from(path, RecoveryClaimMode.LEGACY, config), parallelism, Counting.PIPELINE)) {
                job.emit(40).checkpoint();
                job.emit(60).checkpoint();
                Counting.finish(job, 80);
            }
            Await.until(() -> assertThat(new Stored(config).marks()).isEqualTo(marks));
        }
    }

    /** If it said otherwise, Flink 1.20 would give no operator its synchronous state or timers. */
    @Test
    void experimentalStateV2IsNotOffered() {
        assertThat(backend().supportsAsyncKeyedStateBackend()).isFalse();
    }
}
