package io.keelstate.flink;

import java.util.List;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.runtime.state.StateBackend;
import org.apache.flink.runtime.state.StateBackendFactory;
import org.apache.flink.runtime.util.EnvironmentInformation;

/** Creates the backend from Flink's configuration. */
public class KeelstateStateBackendFactory implements StateBackendFactory<StateBackend> {
    /** The interfaces that the backend uses are the same in these, so one jar serves them. */
    private static final List<String> FLINK_VERSIONS = List.of("2.2", "2.3");

    @Override
    public StateBackend createFromConfig(ReadableConfig config, ClassLoader classLoader) {
        checkFlinkVersion(EnvironmentInformation.getVersion());
        return new KeelstateStateBackend().configure(config, classLoader);
    }

    /** It runs before any class is loaded that uses Flink's internal interfaces, which change between minor versions. */
    static void checkFlinkVersion(String version) {
        if (FLINK_VERSIONS.stream()
                .noneMatch(known -> version.startsWith(known + ".") || version.startsWith(known + "-"))
                && !version.equals(EnvironmentInformation.UNKNOWN)) {
            throw new IllegalConfigurationException("This jar of the Keelstate state backend is for Flink "
                    + String.join(" and ", FLINK_VERSIONS) + ", and this is Flink " + version
                    + ". Run one of those, or choose another state.backend.type.");
        }
    }
}
