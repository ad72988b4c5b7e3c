package io.keelstate.flink.internal.resume;

import java.io.IOException;
import org.apache.flink.runtime.checkpoint.OperatorState;
import org.apache.flink.runtime.state.InputChannelStateHandle;
import org.apache.flink.runtime.state.InputStateHandle;
import org.apache.flink.runtime.state.MergedInputChannelStateHandle;
import org.apache.flink.runtime.state.MergedResultSubpartitionStateHandle;
import org.apache.flink.runtime.state.OutputStateHandle;
import org.apache.flink.runtime.state.ResultSubpartitionStateHandle;

/** Copies the parts of a checkpoint's metadata that differ by release, for Flink 2. */
final class Handles {
    private Handles() {}

    static OperatorState emptyCopy(OperatorState old) {
        return new OperatorState(old.getOperatorName().orElse(null), old.getOperatorUid().orElse(null),
                old.getOperatorID(), old.getParallelism(), old.getMaxParallelism());
    }

    static InputStateHandle input(InputStateHandle old, Image image) throws IOException {
        if (old instanceof MergedInputChannelStateHandle h) {
            return new MergedInputChannelStateHandle(h.getSubtaskIndex(), image.inline(h.getDelegate()),
                    h.getStateSize(), h.getSerializedChannelOffsets());
        } else if (old instanceof InputChannelStateHandle h) {
            return new InputChannelStateHandle(h.getSubtaskIndex(), h.getInfo(), image.inline(h.getDelegate()),
                    h.getOffsets(), h.getStateSize());
        }
        throw Image.unknown(old);
    }

    static OutputStateHandle output(OutputStateHandle old, Image image) throws IOException {
        if (old instanceof MergedResultSubpartitionStateHandle h) {
            return new MergedResultSubpartitionStateHandle(h.getSubtaskIndex(), image.inline(h.getDelegate()),
                    h.getStateSize(), h.getSerializedChannelOffsets());
        } else if (old instanceof ResultSubpartitionStateHandle h) {
            return new ResultSubpartitionStateHandle(h.getSubtaskIndex(), h.getInfo(), image.inline(h.getDelegate()),
                    h.getOffsets(), h.getStateSize());
        }
        throw Image.unknown(old);
    }
}
