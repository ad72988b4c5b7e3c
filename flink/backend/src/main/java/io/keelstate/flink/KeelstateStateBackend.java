package io.keelstate.flink;

import io.keelstate.flink.internal.BackendBase;
import io.keelstate.flink.internal.JarCheck;
import io.keelstate.flink.internal.KeyedStore;
import io.keelstate.flink.internal.Settings;
import io.keelstate.flink.internal.cluster.Homes;
import io.keelstate.flink.internal.resume.Policy;
import io.keelstate.flink.internal.resume.ResumingStorage;
import io.keelstate.flink.internal.sync.KeyedBackend;
import java.io.IOException;
import javax.annotation.Nullable;
import org.apache.flink.api.common.JobID;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.CheckpointStorage;
import org.apache.flink.runtime.state.CheckpointStorageAccess;
import org.apache.flink.runtime.state.CheckpointStorageLoader;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.apache.flink.runtime.state.ConfigurableStateBackend;
import org.apache.flink.runtime.state.OperatorStateBackend;
import org.apache.flink.runtime.state.hashmap.HashMapStateBackend;
import org.apache.flink.util.DynamicCodeLoadingException;

/**
 * Keeps keyed state and timers in a Keelstate cluster. Operator and broadcast state stay in Flink's checkpoint storage.
 * See {@link KeelstateOptions} and docs/flink.md.
 *
 * <p>Flink prefers a backend that is a checkpoint storage to the configured one. This one passes everything on to that,
 * and so hears of the checkpoints that it keeps as resume points.
 */
public final class KeelstateStateBackend extends BackendBase
        implements ConfigurableStateBackend, CheckpointStorage {
    private static final long serialVersionUID = 1L;

    /** The backend's own settings. Those that it has win over later ones. */
    private final Configuration options;
    /** The rest of the job's and the cluster's settings, which name the job's own checkpoint storage. */
    private final Configuration flinkOptions;
    /** It is null after deserialization, until Flink configures the backend again. */
    @Nullable
    private final transient ClassLoader classLoader;

    /** A backend that takes all settings from {@link #configure}. */
    public KeelstateStateBackend() {
        JarCheck.run();
        options = new Configuration();
        flinkOptions = new Configuration();
        classLoader = null;
    }

    private KeelstateStateBackend(KeelstateStateBackend original, ReadableConfig config, ClassLoader classLoader) {
        options = Settings.optionsOf(config);
        options.addAll(original.options);
        flinkOptions = Configuration.fromMap(config.toMap());
        if (original.flinkOptions != null) { // release 4 has serialized none
            flinkOptions.addAll(original.flinkOptions);
        }
        flinkOptions.addAll(options);
        this.classLoader = classLoader;
        configureTracking(original, config);
    }

    @Override
    public KeelstateStateBackend configure(ReadableConfig config, ClassLoader classLoader) {
        JarCheck.run(); // a backend that a job has set in its code arrives here without the factory
        KeelstateStateBackend configured = new KeelstateStateBackend(this, config, classLoader);
        Policy.of(configured.flinkOptions); // it refuses bad settings
        // Flink adds the cluster's settings later to a backend that a job has configured in its code.
        return configured.options.contains(KeelstateOptions.ENDPOINTS) ? configured.complete() : configured;
    }

    /** Checks the settings. The JobManager comes here too, and so learns where to release the job's marks. */
    KeelstateStateBackend complete() {
        Settings settings = Settings.of(options);
        Homes.remember(settings.target(), settings.keyspace());
        return this;
    }

    @Override
    public CompletedCheckpointStorageLocation resolveCheckpoint(String pointer) throws IOException {
        return configuredStorage().resolveCheckpoint(ResumingStorage.requireNoPoint(pointer));
    }

    @Override
    public CheckpointStorageAccess createCheckpointStorage(JobID job) throws IOException {
        if (!options.contains(KeelstateOptions.ENDPOINTS)) {
            throw new IllegalConfigurationException("A backend that is created in a job's code does not get the job's "
                    + "settings, such as those from -D. Put " + KeelstateOptions.ENDPOINTS.key()
                    + " into the configuration of the Flink cluster, or pass it to the backend's configure().");
        }
        return new ResumingStorage(configuredStorage().createCheckpointStorage(job), job, Settings.of(options),
                Policy.of(flinkOptions));
    }

    /** The storage that Flink would choose for a backend that is none itself. */
    private CheckpointStorage configuredStorage() throws IOException {
        try {
            return CheckpointStorageLoader.load(null, new HashMapStateBackend(), flinkOptions, new Configuration(),
                    classLoader != null ? classLoader : getClass().getClassLoader(), null);
        } catch (DynamicCodeLoadingException e) {
            throw new IOException("Could not load the checkpoint storage. " + e.getMessage(), e);
        }
    }

    @Override
    public String getName() {
        return KeyedStore.TYPE;
    }

    @Override
    public <K> AbstractKeyedStateBackend<K> createKeyedStateBackend(KeyedStateBackendParameters<K> parameters) throws IOException {
        checkJob(parameters.getEnv(), flinkOptions);
        return new KeyedBackend<>(KeyedStore.open(Settings.of(options), parameters), parameters,
                tracking(parameters.getMetricGroup()));
    }

    @Override
    public OperatorStateBackend createOperatorStateBackend(OperatorStateBackendParameters parameters) throws Exception {
        checkJob(parameters.getEnv(), flinkOptions);
        return new HashMapStateBackend().createOperatorStateBackend(parameters);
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
