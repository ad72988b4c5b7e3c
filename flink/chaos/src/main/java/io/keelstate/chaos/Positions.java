package io.keelstate.chaos;

import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.functions.source.legacy.SourceFunction;
import org.apache.flink.streaming.api.watermark.Watermark;

/** The source counts from 0. Flink keeps its position, so what the job expects never depends on keyed state. */
@SuppressWarnings("deprecation") // the newer API would need splits and an enumerator for one number
final class Positions implements SourceFunction<Long>, CheckpointedFunction, CheckpointListener {
    private static final long serialVersionUID = 1L;
    private static final int RECORDS_PER_SECOND = 64;
    private static final int HURRIED_PER_SECOND = 1000;

    private transient ListState<Long> saved;
    /** Flink's checkpoint lock guards it. */
    private long position;
    private volatile boolean cancelled;

    @Override
    public void initializeState(FunctionInitializationContext context) throws Exception {
        saved = context.getOperatorStateStore().getListState(new ListStateDescriptor<>("position", Types.LONG));
        saved.get().forEach(restored -> position = restored);
        Progress.SHARED.restored();
        Events.report("started", Map.of("position", position));
    }

    @Override
    public void run(SourceContext<Long> out) throws InterruptedException {
        for (long sent = Progress.SHARED.records(); !cancelled; sent += Visit.TICK) {
            Progress.SHARED.awaitRecords(sent - Visit.TICK); // a longer backlog would hold up the checkpoints
            synchronized (out.getCheckpointLock()) {
                for (int i = 0; i < Visit.TICK; i++, position++) {
                    out.collectWithTimestamp(position, position);
                }
                out.emitWatermark(new Watermark(position - 1));
            }
            Thread.sleep(1000L * Visit.TICK / (Progress.SHARED.hurries() ? HURRIED_PER_SECOND : RECORDS_PER_SECOND));
        }
    }

    @Override
    public void snapshotState(FunctionSnapshotContext context) throws Exception {
        saved.update(List.of(position));
        Events.report("barrier", Map.of("checkpoint", context.getCheckpointId(), "position", position));
    }

    @Override
    public void notifyCheckpointComplete(long checkpoint) {
        Events.report("completed",
                Map.of("checkpoint", checkpoint, "counts", Progress.SHARED.counts(), "reads", Reads.totals()));
    }

    @Override
    public void cancel() {
        cancelled = true;
    }
}
