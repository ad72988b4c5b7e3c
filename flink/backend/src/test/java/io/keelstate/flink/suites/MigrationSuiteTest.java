package io.keelstate.flink.suites;

import io.keelstate.flink.CacheMode;
import io.keelstate.flink.KeelstateStateBackend;
import java.util.List;
import org.apache.flink.runtime.state.CheckpointStorage;
import org.apache.flink.runtime.state.StateBackendMigrationTestBase;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.testutils.junit.extensions.parameterized.Parameter;
import org.apache.flink.testutils.junit.extensions.parameterized.ParameterizedTestExtension;
import org.apache.flink.testutils.junit.extensions.parameterized.Parameters;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.extension.ExtendWith;

@Tag("slow")
@ExtendWith({ParameterizedTestExtension.class, TtlSwitches.class})
class MigrationSuiteTest extends StateBackendMigrationTestBase<KeelstateStateBackend> {
    @Parameter
    CacheMode mode;

    @Parameters(name = "{0}")
    static List<CacheMode> modes() {
        return List.of(CacheMode.WARM, CacheMode.NONE, CacheMode.DISK);
    }

    @Override
    protected KeelstateStateBackend getStateBackend() {
        return mode.backend();
    }

    @Override
    protected CheckpointStorage getCheckpointStorage() {
        return new JobManagerCheckpointStorage();
    }
}
