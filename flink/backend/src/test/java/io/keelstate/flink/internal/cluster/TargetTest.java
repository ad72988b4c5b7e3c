package io.keelstate.flink.internal.cluster;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.KeelException;
import io.keelstate.client.Outcome;
import io.keelstate.flink.KeelstateOptions;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.Test;

class TargetTest {
    @Test
    void oldClusterIsNamedWithoutAdviceOnConnecting() {
        Target target = new Target(List.of("n1:7401"), Optional.empty(), Duration.ofMinutes(1));
        KeelException refusal = new KeelException("precondition_failed", "cluster_version", Outcome.NOT_APPLIED, "needs cluster version 4");
        assertThat(target.explain("opening the state", refusal)).hasMessageContainingAll("version 4", KeelstateOptions.ENDPOINTS.key(), "n1:7401")
                .hasMessageNotContainingAny(KeelstateOptions.TLS_DIR.key(), KeelstateOptions.TIMEOUT.key());
    }
}
