package io.keelstate.flink.internal.resume;

import io.keelstate.flink.KeelstateOptions;
import java.time.Duration;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.configuration.ReadableConfig;

/**
 * The settings of a job that its resume points tell the cluster.
 *
 * @param keep how many points it keeps; 0 takes none
 * @param checkpointInterval zero if it takes no periodic checkpoints
 */
public record Policy(int keep, int retainedCheckpoints, Duration interval, Duration checkpointInterval,
        Duration expiry) {
    /** Each point is a mark, of which a partition has at most 1,024. */
    private static final int MAX_KEEP = 100;

    public static Policy of(ReadableConfig config) {
        int keep = config.get(KeelstateOptions.RESUME_POINTS_KEEP);
        if (keep < 0 || keep > MAX_KEEP) {
            throw new IllegalConfigurationException(KeelstateOptions.RESUME_POINTS_KEEP.key() + " must be from 1 to "
                    + MAX_KEEP + ", or 0 to take no resume points.");
        }
        Duration interval = config.getOptional(CheckpointingOptions.CHECKPOINTING_INTERVAL).orElse(Duration.ZERO);
        Duration pause = config.get(CheckpointingOptions.MIN_PAUSE_BETWEEN_CHECKPOINTS);
        return new Policy(keep, config.get(CheckpointingOptions.MAX_RETAINED_CHECKPOINTS),
                config.get(KeelstateOptions.RESUME_POINTS_INTERVAL),
                interval.isZero() || interval.compareTo(pause) > 0 ? interval : pause,
                config.get(KeelstateOptions.RESUME_POINTS_EXPIRY));
    }
}
