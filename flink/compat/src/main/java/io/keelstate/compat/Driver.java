package io.keelstate.compat;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import javax.annotation.Nullable;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.execution.ExecutionState;
import org.apache.flink.runtime.jobmaster.JobResult;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.util.ExceptionUtils;

/**
 * Runs {@link Pipeline} on a MiniCluster, one job at a time, with the backend's jar on the class path. Each line of the
 * standard input is a command, with tabs between its words. The answer is lines that start with "= ", and then "ok" or
 * "failed".
 *
 * <pre>
 * start KEY=VALUE...             submits the job with these settings, and waits until it has restored its state
 * write ROUND                    changes every state of every key
 * read                           answers with every state of every key
 * fire                           passes the time of all event timers, and answers with what they emit
 * checkpoint                     answers with the path
 * savepoint CANONICAL|NATIVE DIR likewise
 * cancel
 * </pre>
 */
public final class Driver {
    private final MiniCluster flink;
    @Nullable
    private JobID job;
    private long watermark;

    private Driver(MiniCluster flink) {
        this.flink = flink;
    }

    public static void main(String[] args) throws Exception {
        Configuration config = new Configuration();
        for (String key : List.of("rest.address", "rest.bind-address", "jobmanager.bind-host",
                "taskmanager.bind-host")) {
            config.setString(key, "127.0.0.1");
        }
        config.setString("execution.checkpointing.num-retained", "2"); // A job's own setting has no effect here.
        config.setString("heartbeat.timeout", "5 min");
        config.setString("pekko.ask.timeout", "2 min");
        MiniCluster flink = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(config)
                .setCommonBindAddress("127.0.0.1").withRandomPorts().setNumSlotsPerTaskManager(8).build());
        flink.start();
        Driver driver = new Driver(flink);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            try {
                driver.run(List.of(line.split("\t")));
                System.out.println("ok");
            } catch (Exception e) {
                ExceptionUtils.stringifyException(e).lines().forEach(Driver::answer);
                System.out.println("failed");
            }
        }
        System.exit(0);
    }

    private static void answer(String line) {
        System.out.println("= " + line);
    }

    private void run(List<String> words) throws Exception {
        switch (words.get(0)) {
            case "start" -> start(words.subList(1, words.size()));
            case "write" -> send(Integer.parseInt(words.get(1)), watermark + 1);
            case "read" -> send(Pipeline.READ, watermark + 1);
            case "fire" -> send(Pipeline.NOTHING, watermark + 2 * Pipeline.EVENT_TIME);
            case "checkpoint" -> answer(flink.triggerCheckpoint(job).get());
            case "savepoint" -> answer(
                    flink.triggerSavepoint(job, words.get(2), false, SavepointFormatType.valueOf(words.get(1))).get());
            case "cancel" -> {
                CompletableFuture<JobResult> result = flink.requestJobResult(job);
                flink.cancelJob(job).get();
                result.get();
            }
            default -> throw new IllegalArgumentException("There is no command " + words.get(0) + ".");
        }
    }

    private void start(List<String> settings) throws Exception {
        Configuration config = new Configuration();
        for (String setting : settings) {
            String[] parts = setting.split("=", 2);
            config.setString(parts[0], parts[1]);
        }
        Pipeline.STEPS.clear();
        Pipeline.OUTPUT.clear();
        watermark = 0;
        job = flink.submitJob(Pipeline.build(config).getJobGraph()).get().getJobID();
        send(Pipeline.NOTHING, 1);
        // A checkpoint is refused until the JobManager knows that the tasks run.
        CompletableFuture<JobResult> result = flink.requestJobResult(job);
        for (boolean running = false; !running; ) {
            failIfEnded(result);
            TimeUnit.MILLISECONDS.sleep(20);
            running = true;
            for (var task : flink.getExecutionGraph(job).get().getAllExecutionVertices()) {
                running &= task.getExecutionState() == ExecutionState.RUNNING;
            }
        }
    }

    /** Answers with the job's output until the watermark behind the step has passed all operators. */
    private void send(int round, long next) throws Exception {
        watermark = next;
        Pipeline.STEPS.add(new Pipeline.Step(round, next));
        CompletableFuture<JobResult> result = flink.requestJobResult(job);
        while (true) {
            String line = Pipeline.OUTPUT.poll(50, TimeUnit.MILLISECONDS);
            if (line == null) {
                failIfEnded(result);
            } else if (line.equals(Pipeline.WATERMARK + next)) {
                return;
            } else if (!line.startsWith(Pipeline.WATERMARK)) {
                answer(line);
            }
        }
    }

    private static void failIfEnded(CompletableFuture<JobResult> result) throws Exception {
        if (result.isDone()) {
            throw new IllegalStateException("The job has ended.", result.get().getSerializedThrowable().orElse(null));
        }
    }
}
