package io.keelstate.flink.suites;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.flink.CacheMode;
import io.keelstate.flink.KeelstateStateBackend;
import io.keelstate.flink.internal.disk.FailingDisks;
import java.util.List;
import org.apache.flink.runtime.state.CheckpointStorage;
import org.apache.flink.runtime.state.ConfigurableStateBackend;
import org.apache.flink.runtime.state.StateBackendTestBase;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.testutils.junit.extensions.parameterized.Parameter;
import org.apache.flink.testutils.junit.extensions.parameterized.ParameterizedTestExtension;
import org.apache.flink.testutils.junit.extensions.parameterized.Parameters;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.extension.ExtendWith;

@Tag("slow")
@ExtendWith(ParameterizedTestExtension.class)
class StateBackendSuiteTest extends StateBackendTestBase<KeelstateStateBackend> {
    @Parameter
    CacheMode mode;

    @Parameters(name = "{0}")
    static List<CacheMode> modes() {
        // A failing disk works at first, and then leaves a tiny cache without a disk tier.
        return Boolean.getBoolean("short") ? List.of(CacheMode.WARM, CacheMode.FAILING_DISK)
                : List.of(CacheMode.WARM, CacheMode.TINY, CacheMode.DISK, CacheMode.FAILING_DISK);
    }

    @AfterAll
    static void disksHaveFailed() {
        assertThat(FailingDisks.haveFailed()).isTrue();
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
    protected boolean isSerializerPresenceRequiredOnRestore() {
        return false;
    }

    @Override
    protected boolean supportsAsynchronousSnapshots() {
        return true;
    }

    @Override
    protected boolean isSafeToReuseKVState() {
        return true;
    }
}
