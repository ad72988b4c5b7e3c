package io.keelstate.flink.internal;

import io.keelstate.flink.internal.async.AsyncBackend;
import io.keelstate.flink.internal.sync.KeyedBackend;
import io.keelstate.flink.internal.sync.KeyedBase;
import java.io.IOException;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.runtime.execution.Environment;
import org.apache.flink.runtime.state.AbstractManagedMemoryStateBackend;
import org.apache.flink.runtime.state.AsyncKeyedStateBackend;

/** What the state backend has only on Flink 2: State V2, and metrics of the sizes of state. */
public abstract class BackendBase extends AbstractManagedMemoryStateBackend {
    private static final long serialVersionUID = 1L;

    protected final void configureTracking(BackendBase original, ReadableConfig config) {
        latencyTrackingConfigBuilder = original.latencyTrackingConfigBuilder.configure(config);
        sizeTrackingConfigBuilder = original.sizeTrackingConfigBuilder.configure(config);
    }

    protected final KeyedBase.Tracking tracking(MetricGroup metrics) {
        return new KeyedBase.Tracking(latencyTrackingConfigBuilder.setMetricGroup(metrics).build(),
                sizeTrackingConfigBuilder.setMetricGroup(metrics).build());
    }

    /** A job of Flink 2 has all its settings in the configuration, which the backend has checked. */
    protected final void checkJob(Environment task, Configuration known) {}

    @Override
    public boolean supportsAsyncKeyedStateBackend() {
        return true;
    }

    @Override
    public <K> AsyncKeyedStateBackend<K> createAsyncKeyedStateBackend(KeyedStateBackendParameters<K> parameters)
            throws IOException {
        return new AsyncBackend<>((KeyedBackend<K>) createKeyedStateBackend(parameters), parameters);
    }
}
