package io.keelstate.flink.internal;

import io.keelstate.flink.internal.cluster.Labels;
import io.keelstate.flink.internal.cluster.Notice;
import java.nio.charset.StandardCharsets;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;

/** Who a backend belongs to. */
record Subtask(String jobName, String jobId, String operatorClass, String operatorId, String index) {
    /** How Flink describes an operator's subtask: its class, its id, and "(1/4)". */
    private static final Pattern IDENTIFIER = Pattern.compile("(.*)_([0-9a-f]{32})_\\((\\d+/\\d+)\\)");
    /** The name of a SQL job can be its whole statement. */
    private static final int SOURCE_CHARACTERS = 4096;

    static Subtask of(KeyedStateBackendParameters<?> task) {
        String jobName = task.getEnv().getJobInfo().getJobName();
        Matcher parts = IDENTIFIER.matcher(task.getOperatorIdentifier());
        return parts.matches() ? new Subtask(jobName, task.getJobID().toString(), parts.group(1), parts.group(2), parts.group(3))
                : new Subtask(jobName, task.getJobID().toString(), "", task.getOperatorIdentifier(), "1/1");
    }

    /** The same in all subtasks of an operator, so that a manifest needs few ranges after a rescale. */
    long lineage() {
        return UUID.nameUUIDFromBytes((jobId + operatorId).getBytes(StandardCharsets.UTF_8)).getMostSignificantBits();
    }

    String label() {
        return Labels.ofJob(jobName, jobId) + ", operator " + Labels.shortened(operatorClass) + " "
                + Labels.shortened(operatorId) + ", subtask " + index;
    }

    Notice.Source source(int maxParallelism) {
        return new Notice.Source(Labels.shortened(jobName, SOURCE_CHARACTERS), jobId, operatorClass, operatorId,
                maxParallelism);
    }
}
