package io.keelstate.flink.internal.resume;

import java.io.IOException;
import org.apache.flink.runtime.checkpoint.OperatorState;
import org.apache.flink.runtime.state.InputChannelStateHandle;
import org.apache.flink.runtime.state.ResultSubpartitionStateHandle;

/** Copies the parts of a checkpoint's metadata that differ by release, for Flink 1.20. */
final class Handles {
    private Handles() {}

    static OperatorState emptyCopy(OperatorState old) {
        return new OperatorState(old.getOperatorID(), old.getParallelism(), old.getMaxParallelism());
    }

    static InputChannelStateHandle input(InputChannelStateHandle old, Image image) throws IOException {
        return new InputChannelStateHandle(old.getSubtaskIndex(), old.getInfo(), image.inline(old.getDelegate()),
                old.getOffsets(), old.getStateSize());
    }

    static ResultSubpartitionStateHandle output(ResultSubpartitionStateHandle old, Image image) throws IOException {
        return new ResultSubpartitionStateHandle(old.getSubtaskIndex(), old.getInfo(), image.inline(old.getDelegate()),
                old.getOffsets(), old.getStateSize());
    }
}
