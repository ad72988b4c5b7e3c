package io.keelstate.flink.reader;

import javax.annotation.Nullable;

/** The checkpoint that was being read is no longer there, usually because Flink has discarded it for a newer one. */
public final class CheckpointGoneException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    CheckpointGoneException(String why, @Nullable Throwable cause) {
        super(why + " Call lastCheckpoint again. For long reads, pin the checkpoint or raise execution.checkpointing.num-retained.", cause);
    }
}
