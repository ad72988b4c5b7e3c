package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Path;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RichFlatMapFunction;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.state.v2.ValueState;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.metrics.Gauge;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.testutils.InMemoryReporter;
import org.apache.flink.util.Collector;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The cluster's work follows what a job uses. */
class NeedlessWorkTest {
    private static final int KEYS = 40_000;
    private static final int VALUE_BYTES = 250;

    /** Writes each key once, and then reads each once. */
    private static final class WriteThenRead extends RichFlatMapFunction<Long, String> {
        private static final long serialVersionUID = 1L;
        private transient ValueState<String> state;

        @Override
        public void open(OpenContext context) {
            state = getRuntimeContext().getState(
                    new org.apache.flink.api.common.state.v2.ValueStateDescriptor<>("value", Types.STRING));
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
    @Tag("slow")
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
    void anIdleCheckpointCostsNothingForUnusedKeyGroups() throws Exception {
        try (LocalCluster cluster = LocalCluster.start(1, 2); Rig rig = new Rig(cluster, CacheMode.WARM)) {
            rig.maxParallelism = 32_768;
            var backend = rig.open();
            for (int key = 0; key < 10; key++) {
                backend.setCurrentKey(key);
                Rig.state(backend, new ValueStateDescriptor<>("a", Types.INT)).update(key);
            }
            var first = Rig.checkpoint(backend);
            double before = cluster.metric(0, "keelstate_apply_mutations_total");
            var second = Rig.checkpoint(backend);
            first.discardState();
            // A mark and a release for each of the ten, and some notices and sweeps.
            assertThat(cluster.metric(0, "keelstate_apply_mutations_total") - before).isBetween(20.0, 60.0);
            assertThat(rig.stored.marks()).containsOnlyKeys(Rig.markOf(second));
        }
    }
}
