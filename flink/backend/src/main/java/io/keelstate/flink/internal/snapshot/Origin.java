package io.keelstate.flink.internal.snapshot;

import java.util.List;
import java.util.UUID;
import java.util.concurrent.ThreadLocalRandom;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle;

/**
 * Where a subtask's state comes from. Its handles carry it as their backend's identifier. It tells a job that continues
 * a line of checkpoints from one that has started empty under the same id.
 *
 * @param job stands for the id of the job that took the checkpoint
 * @param seed is made when a subtask starts without a checkpoint, and then passed on. Earlier ones are lower.
 */
public record Origin(long job, long seed) {
    private static final int RANDOM_BITS = 20;

    public static long tagOf(JobID job) {
        return job.getUpperPart() ^ job.getLowerPart();
    }

    public static Origin of(IncrementalKeyedStateHandle handle) {
        UUID id = handle.getBackendIdentifier();
        return new Origin(id.getMostSignificantBits(), id.getLeastSignificantBits());
    }

    /** A subtask passes on the lowest seed that it was restored from, so an operator's lowest survives a rescale. */
    public static Origin after(List<Origin> restored, JobID job) {
        return new Origin(tagOf(job), restored.stream().mapToLong(Origin::seed).min().orElseGet(
                () -> System.currentTimeMillis() << RANDOM_BITS | ThreadLocalRandom.current()
                        .nextInt(1 << RANDOM_BITS)));
    }

    public UUID toUuid() {
        return new UUID(job, seed);
    }
}
