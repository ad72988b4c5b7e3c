package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.internal.cache.RowKeys;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.stream.StreamSupport;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.v2.AggregatingStateDescriptor;
import org.apache.flink.api.common.state.v2.ListState;
import org.apache.flink.api.common.state.v2.ListStateDescriptor;
import org.apache.flink.api.common.state.v2.MapState;
import org.apache.flink.api.common.state.v2.MapStateDescriptor;
import org.apache.flink.api.common.state.v2.ReducingStateDescriptor;
import org.apache.flink.api.common.state.v2.StateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.base.LongSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExecutionOptions;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.runtime.asyncprocessing.operators.AbstractAsyncStateStreamOperator;
import org.apache.flink.runtime.state.v2.internal.InternalMergingState;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The requests of State V2 in a running task. */
@Tag("slow")
class AsyncRequestsTest {
    private static final int MANY = 20_000;

    @TempDir
    Path dir;

    private static Job.Pipeline through(OneInputStreamOperator<Long, String> operator) {
        return in -> in.keyBy(n -> 0L, Types.LONG).transform("requests", Types.STRING, operator);
    }

    /** Puts numbers 0 to 5 into namespaces 0 to 2, and merges those at number 6 or 7. */
    private static final class Merging extends AbstractAsyncStateStreamOperator<String> implements OneInputStreamOperator<Long, String> {
        private static final long serialVersionUID = 1L;
        private transient List<InternalMergingState<Long, Long, Long, ?, ?, ?>> states;

        @Override
        public void open() throws Exception {
            states = new ArrayList<>();
            for (StateDescriptor<Long> descriptor : List.of(new ListStateDescriptor<>("list", Types.LONG),
                    new ReducingStateDescriptor<>("reducing", Long::sum, Types.LONG),
                    new AggregatingStateDescriptor<>("aggregating", new AllKinds.Sum(), Types.LONG))) {
                states.add(getOrCreateKeyedState(0L, LongSerializer.INSTANCE, descriptor));
            }
        }

        @Override
        public void processElement(StreamRecord<Long> record) {
            long n = record.getValue();
            for (var merging : states) {
                merging.setCurrentNamespace(n % 3);
                if (n < 6) {
                    merging.asyncAdd(n);
                } else if (n == 6) {
                    merging.asyncMergeNamespaces(0L, List.of(1L, 9L));
                } else if (n == 7) {
                    merging.mergeNamespaces(0L, List.of(2L));
                } else {
                    Object contents = merging.get();
                    output.collect(new StreamRecord<>(n % 3 + ": "
                            + (contents instanceof Iterable<?> list ? StreamSupport.stream(list.spliterator(), false).toList() : contents)));
                }
            }
        }
    }

    @EachCache
    void namespacesMerge(CacheMode mode) throws Exception {
        try (Job job = new Job(Job.config(LocalCluster.shared(), mode, dir), 1, through(new Merging()))) {
            job.emit(6).checkpoint();
            job.failTask();
            assertThat(job.finish(11))
                    .containsExactly("2: null", "2: null", "2: null", "0: [0, 3, 1, 4, 2, 5]", "0: 15", "0: 15",
                    "1: null", "1: null", "1: null");
        }
    }

    /** Each record makes many requests without waiting for one. The first misses the cache after a restore. */
    private static final class Burst extends AbstractAsyncStateStreamOperator<String> implements OneInputStreamOperator<Long, String> {
        private static final long serialVersionUID = 1L;
        private transient MapState<Integer, Integer> map;

        @Override
        public void open() throws Exception {
            map = getOrCreateKeyedState(0L, LongSerializer.INSTANCE, new MapStateDescriptor<>("map", Types.INT, Types.INT));
        }

        @Override
        public void processElement(StreamRecord<Long> record) {
            map.asyncGet(0).thenAccept(old -> output.collect(new StreamRecord<>("before " + old)));
            for (int i = 1; i <= MANY; i++) {
                map.asyncPut(0, i);
            }
            map.asyncPutAll(Collections.singletonMap(1, null));
            map.asyncContains(1).thenAccept(found -> output.collect(new StreamRecord<>("null is kept: " + found)));
            map.asyncRemove(1);
            map.asyncContains(1).thenAccept(found -> output.collect(new StreamRecord<>("removed is kept: " + found)));
        }
    }

    @Test
    void manyRequestsOfOneRecordKeepTheirOrder() throws Exception {
        Configuration config = Job.config(LocalCluster.shared(), CacheMode.COLD, dir)
                .set(ExecutionOptions.ASYNC_STATE_ACTIVE_BUFFER_SIZE, 2 * MANY);
        try (Job job = new Job(config, 1, through(new Burst()))) {
            job.emit(1).checkpoint();
            job.failTask();
            assertThat(job.finish(2)).containsExactlyInAnyOrder("before null", "null is kept: true", "removed is kept: false",
                    "before " + MANY, "null is kept: true", "removed is kept: false");
        }
    }

    /** Waits for its own record, as for one whose request never ends. It does so twice, like the nested waits of a watermark. */
    private static final class Waiting extends AbstractAsyncStateStreamOperator<String> implements OneInputStreamOperator<Long, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void processElement(StreamRecord<Long> record) {
            output.collect(new StreamRecord<>("waiting"));
            asyncExecutionController.drainInflightRecords(0);
            asyncExecutionController.drainInflightRecords(0);
        }
    }

    @Test
    void cancelledTaskStopsWaitingAfterOneInterrupt() throws Exception {
        Configuration config = Job.config(LocalCluster.shared(), CacheMode.WARM, dir)
                .set(TaskManagerOptions.TASK_CANCELLATION_INTERVAL, Duration.ofDays(1));
        try (Job job = new Job(config, 1, through(new Waiting()))) {
            job.emit(1).await(() -> assertThat(job.feed.seen).contains("waiting"));
            assertThatCode(job::cancel).doesNotThrowAnyException();
        }
    }

    /** Writes a value with a TTL of 1 ms, and one without. */
    private static final class Expiring extends AbstractAsyncStateStreamOperator<String> implements OneInputStreamOperator<Long, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void processElement(StreamRecord<Long> record) throws Exception {
            ListStateDescriptor<Long> brief = new ListStateDescriptor<>("brief", Types.LONG);
            brief.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofMillis(1)).build());
            for (ListStateDescriptor<Long> descriptor : List.of(brief, new ListStateDescriptor<>("lasting", Types.LONG))) {
                ListState<Long> list = getOrCreateKeyedState(0L, LongSerializer.INSTANCE, descriptor);
                list.asyncAdd(record.getValue());
            }
        }
    }

    @Test
    void expiredStateIsSwept() throws Exception {
        Configuration config = Job.config(LocalCluster.shared(), CacheMode.WARM, dir).set(KeelstateOptions.TTL_SWEEP_INTERVAL, Duration.ofMillis(10));
        Stored stored = new Stored(config);
        try (Job job = new Job(config, 1, through(new Expiring()))) {
            job.emit(1).await(() -> {
                job.checkpoint();
                assertThat(stored.rows(stored.marks().keySet().iterator().next(), RowKeys.FIRST)).isEqualTo(1);
            });
        }
    }
}
