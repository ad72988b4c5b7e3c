package io.keelstate.flink;

import io.keelstate.flink.internal.JarCheck;
import io.keelstate.flink.internal.JavaCheck;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.runtime.state.StateBackend;
import org.apache.flink.runtime.state.StateBackendFactory;

/** Creates the backend from Flink's configuration. */
public class KeelstateStateBackendFactory implements StateBackendFactory<StateBackend> {
    @Override
    public StateBackend createFromConfig(ReadableConfig config, ClassLoader classLoader) {
        JavaCheck.run();
        JarCheck.run(); // before any class is loaded that uses Flink's internal interfaces
        return new KeelstateStateBackend().configure(config, classLoader).complete();
    }
}
