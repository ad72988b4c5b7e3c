package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.KeyedStore;
import io.keelstate.flink.internal.state.Cells;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.InternalKeyContextImpl;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.metrics.LatencyTrackingStateConfig;

/** Fits {@link KeyedBackend} to the base class of Flink 1.20. */
public abstract class KeyedBase<K> extends AbstractKeyedStateBackend<K> {
    final Cells<K> cells;

    /** The settings of Flink's own metrics of state. */
    public record Tracking(LatencyTrackingStateConfig latency) {}

    KeyedBase(KeyedStore<K> store, KeyedStateBackendParameters<K> task, Tracking tracking) {
        super(task.getKvStateRegistry(), store.keys(), task.getEnv().getUserCodeClassLoader().asClassLoader(),
                task.getEnv().getExecutionConfig(), task.getTtlTimeProvider(), tracking.latency,
                store.snapshots(), new InternalKeyContextImpl<>(task.getKeyGroupRange(), task.getNumberOfKeyGroups()));
        cells = new Cells<>(store.keys(), task.getNumberOfKeyGroups());
    }
}
