package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Path;
import java.util.List;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichFlatMapFunction;
import org.apache.flink.api.common.state.v2.StateDescriptor;
import org.apache.flink.api.common.state.v2.ValueState;
import org.apache.flink.api.common.state.v2.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.base.IntSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.execution.RecoveryClaimMode;
import org.apache.flink.core.memory.DataOutputSerializer;
import org.apache.flink.metrics.Gauge;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.state.KeyedBackendSerializationProxy;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.runtime.state.v2.RegisteredKeyValueStateBackendMetaInfo;
import org.apache.flink.runtime.testutils.InMemoryReporter;
import org.apache.flink.util.Collector;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Restores that involve State V2. */
@Tag("slow")
class StateV2RestoreTest {
    private static final int KEYS = 40_000;
    private static final int VALUE_BYTES = 250;

    /** Writes each key once, and then reads each once. */
    private static final class WriteThenRead extends RichFlatMapFunction<Long, String> {
        private static final long serialVersionUID = 1L;
        private transient ValueState<String> state;

        @Override
        public void open(OpenContext context) {
            state = getRuntimeContext().getState(new ValueStateDescriptor<>("value", Types.STRING));
        }

        @Override
        public void flatMap(Long n, Collector<String> out) {
            String value = String.valueOf(n % KEYS % 10).repeat(VALUE_BYTES);
            if (n < KEYS) {
                state.asyncUpdate(value);
            } else {
                state.asyncValue().thenAccept(found -> out.collect(String.valueOf(value.equals(found))));
            }
        }
    }

    @Test
    @SuppressWarnings("try") // MiniCluster.close may throw anything
    void asyncReadsAfterARestoreFetchEachRowAboutOnce(@TempDir Path dir) throws Exception {
        InMemoryReporter metrics = InMemoryReporter.create();
        Job.Pipeline pipeline = in -> in.keyBy(n -> n % KEYS, Types.LONG).enableAsyncState()
                .flatMap(new WriteThenRead(), Types.STRING).uid("values");
        try (MiniCluster flink = Job.startFlink(MiniCluster.HaServices.CONFIGURED,
                metrics.addToConfiguration(new Configuration()));
                Job job = new Job(flink, Job.config(LocalCluster.shared(), CacheMode.COLD, dir), 1, pipeline)) {
            job.emit(KEYS).checkpoint();
            job.failTask();
            job.emit(2 * KEYS).checkpoint();
            Gauge<?> read = (Gauge<?>) metrics.findMetric(job.id(), "bytesRead").orElseThrow();
            assertThat(((Number) read.getValue()).doubleValue() / KEYS / VALUE_BYTES).isBetween(1.0, 2.0);
            assertThat(job.finish(2 * KEYS)).hasSize(KEYS).containsOnly("true");
        }
    }

    @Test
    void jobChangesBetweenTheTwoApis(@TempDir Path dir) throws Exception {
        Configuration config = Job.retaining(Job.config(LocalCluster.shared(), CacheMode.COLD, dir));
        long limit = 0;
        for (Job.Pipeline pipeline : List.of(Counting.PIPELINE, AsyncCounting.PIPELINE, Counting.PIPELINE)) {
            try (Job job = new Job(config, 2, pipeline)) {
                limit += 500; // the maps end with several pages
                config = Job.from(job.emit(limit).checkpoint(), RecoveryClaimMode.CLAIM, config);
            }
        }
        try (Job job = new Job(config, 3, AsyncCounting.PIPELINE)) {
            Counting.finish(job, limit + 20);
        }
    }

    @Test
    void stateOfForStIsRefused() throws Exception {
        var state = new RegisteredKeyValueStateBackendMetaInfo<>("value", StateDescriptor.Type.VALUE,
                VoidNamespaceSerializer.INSTANCE, IntSerializer.INSTANCE);
        DataOutputSerializer meta = new DataOutputSerializer(64);
        new KeyedBackendSerializationProxy<>(IntSerializer.INSTANCE, List.of(state.snapshot()), false).write(meta);
        try (Rig rig = new Rig(CacheMode.TINY)) {
            assertThatThrownBy(() -> rig.open(NativeSnapshotTest.describedBy(meta.getCopyOfBuffer())))
                    .hasMessageContainingAll("State V2 on ForSt", "state.backend.type", "Keep the job on ForSt");
        }
    }
}
