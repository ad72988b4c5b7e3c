package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.testing.LocalCluster;
import java.io.DataInputStream;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.stream.LongStream;
import java.util.stream.StreamSupport;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.MapState;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.state.ReducingState;
import org.apache.flink.api.common.state.ReducingStateDescriptor;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.changelog.fs.FsStateChangelogOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.configuration.StateChangelogOptions;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.core.execution.RecoveryClaimMode;
import org.apache.flink.runtime.checkpoint.Checkpoints;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.changelog.ChangelogStateBackendHandle;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A checkpoint that RocksDB has taken with Flink's changelog has a part that is replayed on the new backend. */
@Tag("slow")
class ChangelogTest {
    private static final int KEYS = 5;

    /** Emits all that a key has, when its timer fires at the end of the input. */
    private static final class Collect extends KeyedProcessFunction<Long, Long, String> {
        private static final long serialVersionUID = 1L;
        private transient ListState<Long> list;
        private transient MapState<Long, Long> map;
        private transient ReducingState<Long> sum;
        private transient ValueState<Long> last;

        @Override
        public void open(OpenContext context) {
            var withTtl = new ValueStateDescriptor<>("last", Types.LONG);
            withTtl.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofDays(1)).build());
            last = getRuntimeContext().getState(withTtl);
            list = getRuntimeContext().getListState(new ListStateDescriptor<>("list", Types.LONG));
            map = getRuntimeContext().getMapState(new MapStateDescriptor<>("map", Types.LONG, Types.LONG));
            sum = getRuntimeContext().getReducingState(new ReducingStateDescriptor<>("sum", Long::sum, Types.LONG));
        }

        @Override
        public void processElement(Long n, Context context, Collector<String> out) throws Exception {
            map.put(n, n < KEYS ? -1 : last.value());
            map.remove(n - 2 * KEYS);
            last.update(n);
            list.add(n);
            sum.add(n);
            if (n < KEYS) {
                context.timerService().registerEventTimeTimer(Long.MAX_VALUE - 1);
            }
        }

        @Override
        public void onTimer(long time, OnTimerContext context, Collector<String> out) throws Exception {
            out.collect(list.get() + " " + sum.get() + " "
                    + StreamSupport.stream(map.values().spliterator(), false).toList());
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void restoresAndThenNeedsNoChangelog(boolean materialized, @TempDir Path dir) throws Exception {
        Job.Pipeline pipeline = in -> in.keyBy(n -> n % KEYS, Types.LONG).process(new Collect()).uid("collect");
        Configuration keelstate = Job.retaining(Job.config(LocalCluster.shared(), CacheMode.TINY, dir));
        Configuration rocksDb = keelstate.clone().set(StateBackendOptions.STATE_BACKEND, "rocksdb");
        Configuration logging = rocksDb.clone().set(StateChangelogOptions.ENABLE_STATE_CHANGE_LOG, true)
                .set(StateChangelogOptions.STATE_CHANGE_LOG_STORAGE, "filesystem")
                .set(StateChangelogOptions.PERIODIC_MATERIALIZATION_ENABLED, false)
                .set(FsStateChangelogOptions.BASE_PATH, dir.resolve("changelog").toUri().toString());
        String path;
        if (materialized) { // what a job restores counts as its first materialization
            try (Job job = new Job(rocksDb, 2, pipeline)) {
                logging = Job.from(job.emit(10).checkpoint(), RecoveryClaimMode.CLAIM, logging);
            }
        }
        logging.setString(StateRecoveryOptions.RESTORE_MODE.key(), "CLAIM");
        try (Job job = new Job(logging, 2, pipeline)) {
            path = job.emit(20).checkpoint();
        }
        assertThat(handlesOf(path)).isNotEmpty().allMatch(ChangelogStateBackendHandle.class::isInstance);
        try (Job job = new Job(Job.from(path, RecoveryClaimMode.NO_CLAIM, keelstate), 3, pipeline)) {
            job.emit(25).checkpoint();
            job.failTask();
            assertThat(job.finish(30)).containsExactlyInAnyOrderElementsOf(LongStream.range(0, KEYS).mapToObj(key ->
                    LongStream.range(0, 6).map(i -> key + KEYS * i).boxed().toList() + " " + (6 * key + 75) + " "
                            + List.of(key + 15, key + 20)).toList());
        }
    }

    private static List<KeyedStateHandle> handlesOf(String checkpoint) throws Exception {
        try (var in = new DataInputStream(Files.newInputStream(Path.of(URI.create(checkpoint)).resolve("_metadata")))) {
            return Checkpoints.loadCheckpointMetadata(in, ChangelogTest.class.getClassLoader(), checkpoint)
                    .getOperatorStates().stream().flatMap(operator -> operator.getStates().stream())
                    .flatMap(subtask -> subtask.getManagedKeyedState().stream()).toList();
        }
    }
}
