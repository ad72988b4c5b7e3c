package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.testing.LocalCluster;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.junit.jupiter.api.Test;

/** The cluster's work follows what a job uses. */
class NeedlessWorkTest {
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
