package io.keelstate.flink;

import io.keelstate.flink.internal.KeyedStore;
import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.async.AsyncBackend;
import io.keelstate.flink.internal.cluster.Connection;
import io.keelstate.flink.internal.sync.KeyedBackend;
import java.io.IOException;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.AbstractManagedMemoryStateBackend;
import org.apache.flink.runtime.state.AsyncKeyedStateBackend;
import org.apache.flink.runtime.state.ConfigurableStateBackend;
import org.apache.flink.runtime.state.OperatorStateBackend;
import org.apache.flink.runtime.state.hashmap.HashMapStateBackend;

/**
 * Keeps keyed state and timers in a Keelstate cluster. Operator and broadcast state stay in Flink's checkpoint storage.
 * See {@link KeelstateOptions} and docs/flink.md.
 */
public final class KeelstateStateBackend extends AbstractManagedMemoryStateBackend implements ConfigurableStateBackend {
    private static final long serialVersionUID = 1L;

    /** The backend's own settings. Those that it has win over later ones. */
    private final Configuration options;

    /** A backend that takes all settings from {@link #configure}. */
    public KeelstateStateBackend() {
        options = new Configuration();
    }

    private KeelstateStateBackend(KeelstateStateBackend original, ReadableConfig config) {
        options = Settings.optionsOf(config);
        options.addAll(original.options);
        latencyTrackingConfigBuilder = original.latencyTrackingConfigBuilder.configure(config);
        sizeTrackingConfigBuilder = original.sizeTrackingConfigBuilder.configure(config);
    }

    @Override
    public KeelstateStateBackend configure(ReadableConfig config, ClassLoader classLoader) {
        KeelstateStateBackend configured = new KeelstateStateBackend(this, config);
        // The JobManager comes here too, and so learns where to release the job's marks.
        Connection.remember(Settings.of(configured.options).target());
        return configured;
    }

    @Override
    public String getName() {
        return KeyedStore.TYPE;
    }

    @Override
    public <K> AbstractKeyedStateBackend<K> createKeyedStateBackend(KeyedStateBackendParameters<K> parameters) throws IOException {
        return open(parameters);
    }

    private <K> KeyedBackend<K> open(KeyedStateBackendParameters<K> parameters) throws IOException {
        return new KeyedBackend<>(KeyedStore.open(Settings.of(options), parameters), parameters,
                latencyTrackingConfigBuilder.setMetricGroup(parameters.getMetricGroup()).build(),
                sizeTrackingConfigBuilder.setMetricGroup(parameters.getMetricGroup()).build());
    }

    @Override
    public <K> AsyncKeyedStateBackend<K> createAsyncKeyedStateBackend(KeyedStateBackendParameters<K> parameters) throws IOException {
        return new AsyncBackend<>(open(parameters), parameters);
    }

    @Override
    public OperatorStateBackend createOperatorStateBackend(OperatorStateBackendParameters parameters) throws Exception {
        return new HashMapStateBackend().createOperatorStateBackend(parameters);
    }

    @Override
    public boolean supportsAsyncKeyedStateBackend() {
        return true;
    }

    @Override
    public boolean supportsNoClaimRestoreMode() {
        return true;
    }

    @Override
    public boolean supportsSavepointFormat(SavepointFormatType formatType) {
        return true;
    }

    @Override
    public String toString() {
        return "KeelstateStateBackend" + options;
    }
}
