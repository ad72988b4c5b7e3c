package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.KeyedStore;
import io.keelstate.flink.internal.state.Cells;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.InternalKeyContextImpl;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.metrics.LatencyTrackingStateConfig;
import org.apache.flink.runtime.state.metrics.SizeTrackingStateConfig;

/** Fits {@link KeyedBackend} to the base class of Flink 2. */
public abstract class KeyedBase<K> extends AbstractKeyedStateBackend<K> {
    final Cells<K> cells;

    /** The settings of Flink's own metrics of state. */
    public record Tracking(LatencyTrackingStateConfig latency, SizeTrackingStateConfig sizes) {}

    KeyedBase(KeyedStore<K> store, KeyedStateBackendParameters<K> task, Tracking tracking) {
        super(task.getKvStateRegistry(), store.keys(), task.getEnv().getUserCodeClassLoader().asClassLoader(),
                task.getEnv().getExecutionConfig(), task.getTtlTimeProvider(), tracking.latency, tracking.sizes,
                store.snapshots(), new InternalKeyContextImpl<>(task.getKeyGroupRange(), task.getNumberOfKeyGroups()));
        cells = new Cells<>(store.keys(), task.getNumberOfKeyGroups());
    }

    @Override
    public void setCurrentKeyAndKeyGroup(K key, int keyGroup) {
        super.setCurrentKeyAndKeyGroup(key, keyGroup);
        cells.select(key, keyGroup);
    }
}
