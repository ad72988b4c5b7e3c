package io.keelstate.flink.internal.resume;

import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.checkpoint.metadata.CheckpointMetadata;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Says what going back means for sinks with transactions, whose own errors name no remedy. Their state is left as it
 * is, because only the sink can know whether a point's transactions were ever committed.
 */
final class Sinks {
    private static final Logger LOG = LoggerFactory.getLogger(Sinks.class);
    /** The operator state in which Flink keeps what a sink has yet to commit. */
    private static final String COMMITTABLES = "streaming_committer_raw_states";

    private Sinks() {}

    static void warn(JobID job, PointPath path, CheckpointMetadata metadata) {
        if (metadata.getOperatorStates().stream().flatMap(operator -> operator.getStates().stream())
                .flatMap(subtask -> subtask.getManagedOperatorState().stream())
                .anyMatch(handle -> handle.getStateNameToPartitionOffsets().containsKey(COMMITTABLES))) {
            LOG.warn("Job {} goes back to {}, so even an exactly-once sink repeats its output since checkpoint {}. "
                    + "If a KafkaSink now fails with InvalidPidMappingException, or its read_committed consumers get "
                    + "nothing new, cancel the job and resume it with a new uid for the sink, the old transactional "
                    + "id prefix and --allowNonRestoredState. See docs/resume-points.md.",
                    job, path, metadata.getCheckpointId());
        }
    }
}
