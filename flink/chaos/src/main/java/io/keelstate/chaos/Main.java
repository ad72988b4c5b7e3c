package io.keelstate.chaos;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.GlobalConfiguration;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.core.execution.RecoveryClaimMode;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.runtime.jobgraph.JobGraph;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.shaded.jackson2.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.ExceptionUtils;

/**
 * A Flink cluster in one JVM. Its argument is the folder of config.yaml. It follows the commands of
 * jepsen/internal/flinkjob, one JSON object a line, until its standard input ends.
 */
public final class Main {
    /** The caches of all tasks together hold less than a third of the state. */
    private static final int CACHE_KB = 720;

    private Main() {}

    public static void main(String[] args) {
        try {
            serve(GlobalConfiguration.loadConfiguration(args[0]));
            System.exit(0);
        } catch (Exception | LinkageError e) { // Flink's threads would keep the JVM alive
            e.printStackTrace();
            System.exit(1);
        }
    }

    private static void serve(Configuration config) throws Exception {
        FileSystem.initialize(config, null);
        MiniCluster flink = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(config)
                .setNumSlotsPerTaskManager(config.get(TaskManagerOptions.NUM_TASK_SLOTS)).build());
        flink.start();
        Events.report("ready", Map.of());
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            JsonNode command = Events.JSON.readTree(line);
            switch (command.path("do").asText()) {
                case "submit" -> submit(flink, config, command);
                case "read-back" -> Progress.SHARED.beginReadBack();
                case "cancel" -> flink.cancelJob(JobID.fromHexString(command.path("job").asText())).get();
                default -> throw new IllegalArgumentException("Unknown command; run make flink-jar: " + line);
            }
        }
    }

    @SuppressWarnings("deprecation") // see Positions
    private static void submit(MiniCluster flink, Configuration config, JsonNode command) throws Exception {
        int parallelism = command.path("parallelism").asInt();
        Configuration own = new Configuration(config);
        own.setString("state.backend.keelstate.cache-size", CACHE_KB / parallelism + " kb");
        StreamExecutionEnvironment env = new StreamExecutionEnvironment(own);
        env.addSource(new Positions(), "positions", Types.LONG).uid("positions")
                .keyBy(position -> Visit.at(position).key(), Types.INT).enableAsyncState()
                .process(new Checker()).uid("checker").setParallelism(parallelism);
        JobGraph job = env.getStreamGraph().getJobGraph();
        job.setJobID(JobID.fromHexString(command.path("job").asText()));
        if (command.has("from")) {
            job.setSavepointRestoreSettings(SavepointRestoreSettings.forPath(command.path("from").asText(), false,
                    command.path("claim").asBoolean() ? RecoveryClaimMode.CLAIM : RecoveryClaimMode.NO_CLAIM));
        }
        Progress.SHARED.planFailures(command.path("seed").asLong());
        flink.submitJob(job).get();
        flink.requestJobResult(job.getJobID()).whenComplete((result, failure) -> {
            Throwable cause = failure != null ? failure : result.getSerializedThrowable().orElse(null);
            Events.report("ended", Map.of("problem", cause == null ? "" : ExceptionUtils.stringifyException(cause)));
        });
    }
}
