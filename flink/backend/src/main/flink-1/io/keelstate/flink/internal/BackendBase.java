package io.keelstate.flink.internal;

import io.keelstate.flink.internal.sync.KeyedBase;
import java.io.IOException;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.runtime.execution.Environment;
import org.apache.flink.runtime.state.AbstractManagedMemoryStateBackend;

/** The state backend on Flink 1.20. Like RocksDB, it leaves Flink to refuse that release's experimental State V2. */
public abstract class BackendBase extends AbstractManagedMemoryStateBackend {
    private static final long serialVersionUID = 1L;

    protected final void configureTracking(BackendBase original, ReadableConfig config) {
        latencyTrackingConfigBuilder = original.latencyTrackingConfigBuilder.configure(config);
    }

    protected final KeyedBase.Tracking tracking(MetricGroup metrics) {
        return new KeyedBase.Tracking(latencyTrackingConfigBuilder.setMetricGroup(metrics).build());
    }

    protected final void checkJob(Environment task, Configuration known) throws IOException {
        HiddenSettings.refuse(task, known);
    }

    /** Only Flink 2 asks for it. */
    public abstract String getName();
}
