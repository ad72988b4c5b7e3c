package io.keelstate.flink.suites;

import io.keelstate.flink.CacheMode;
import io.keelstate.flink.KeelstateStateBackend;
import java.util.List;
import org.apache.flink.api.common.JobID;
import org.apache.flink.runtime.state.CheckpointStorage;
import org.apache.flink.runtime.state.ConfigurableStateBackend;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.runtime.state.v2.StateBackendTestV2Base;
import org.apache.flink.testutils.junit.extensions.parameterized.Parameter;
import org.apache.flink.testutils.junit.extensions.parameterized.ParameterizedTestExtension;
import org.apache.flink.testutils.junit.extensions.parameterized.Parameters;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.extension.ExtendWith;

@Tag("slow")
@ExtendWith(ParameterizedTestExtension.class)
class AsyncSuiteTest extends StateBackendTestV2Base<KeelstateStateBackend> {
    @Parameter
    CacheMode mode;

    @Parameters(name = "{0}")
    static List<CacheMode> modes() {
        return List.of(CacheMode.WARM, CacheMode.TINY, CacheMode.DISK, CacheMode.FAILING_DISK);
    }

    @Override
    protected ConfigurableStateBackend getStateBackend() {
        return mode.backend();
    }

    @Override
    protected CheckpointStorage getCheckpointStorage() {
        return new JobManagerCheckpointStorage();
    }

    @Override
    protected void restoreJob() throws Exception {
        jobID = new JobID();
        env = buildMockEnv();
    }
}
