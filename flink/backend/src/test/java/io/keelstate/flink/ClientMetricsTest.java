package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.ClientMetric;
import io.keelstate.flink.internal.cluster.ClientMetrics;
import java.util.List;
import java.util.Map;
import org.apache.flink.api.common.JobID;
import org.junit.jupiter.api.Test;

class ClientMetricsTest {
    private final ClientMetrics metrics = new ClientMetrics();
    private final JobID job = new JobID();

    @Test
    void eachJobSeesEachMeasurementOnce() {
        List<Gauges> tasks = List.of(new Gauges(), new Gauges(), new Gauges());
        metrics.record(ClientMetric.DETOURS, 2, Map.of());
        ClientMetrics.Subscription oldest = metrics.subscribe(job, tasks.get(0));
        metrics.subscribe(job, tasks.get(1));
        metrics.subscribe(new JobID(), tasks.get(2));
        Map<String, String> attributes = Map.of("reason", "not_leader", "operation", "write");
        metrics.record(ClientMetric.RETRIES, 1, attributes);
        assertThat(tasks).map(task -> task.get("keelstate.client.detours")).containsExactly(2.0, 0.0, 2.0);

        oldest.close();
        metrics.record(ClientMetric.RETRIES, 1, attributes);
        assertThat(tasks).map(task -> task.get("keelstate.client.detours")).containsExactly(0.0, 2.0, 2.0);
        assertThat(tasks).map(task -> task.by("operation", "write").by("reason", "not_leader")
                .get("keelstate.client.retries")).containsExactly(1.0, 1.0, 2.0);
    }

    @Test
    void fractionsOfSecondsAreKept() {
        Gauges task = new Gauges();
        metrics.subscribe(job, task);
        metrics.record(ClientMetric.CALL_DURATION, 0.0015, Map.of("operation", "read"));
        metrics.record(ClientMetric.THROTTLED, 0.25, Map.of("cause", "quota"));
        assertThat(task.by("operation", "read").get("keelstate.client.call.duration.micros")).isEqualTo(1500);
        assertThat(task.by("cause", "quota").get("keelstate.client.throttled")).isEqualTo(0.25);
    }
}
