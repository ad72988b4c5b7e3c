package io.keelstate.flink;

import static io.keelstate.flink.Rig.checkpoint;
import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Jobs on a cluster with TLS. */
@Tag("slow")
class RolesTest {
    private static final ValueStateDescriptor<Integer> VALUE = new ValueStateDescriptor<>("value", Types.INT);
    private static LocalCluster cluster;

    @BeforeAll
    static void start() {
        cluster = LocalCluster.startWithTls(1, 1);
    }

    @AfterAll
    static void stop() {
        cluster.close();
    }

    private static Rig rig(String keyspace, String name, String... roles) {
        Rig rig = new Rig(cluster, CacheMode.WARM);
        rig.config.set(KeelstateOptions.KEYSPACE, keyspace).set(KeelstateOptions.TLS_DIR, cluster.clientCertificate(name, roles).toString());
        return rig;
    }

    private static KeyedStateHandle written(Rig rig) throws Exception {
        var backend = rig.open();
        state(backend, VALUE).update(1);
        return checkpoint(backend);
    }

    @Test
    void missingRoleIsNamed() throws Exception {
        try (Rig owner = rig("orders", "owner", "--write", "orders"); Rig reader = rig("orders", "reader", "--read", "orders");
                Rig stranger = rig("orders", "stranger", "--write", "other")) {
            KeyedStateHandle handle = written(owner);
            for (Rig denied : List.of(reader, stranger)) {
                denied.config.set(KeelstateOptions.APPLICATION, owner.config.get(KeelstateOptions.APPLICATION));
                assertThatThrownBy(() -> written(denied)).hasMessageContainingAll("write role", KeelstateOptions.TLS_DIR.key());
                assertThatThrownBy(() -> denied.open(handle)).hasMessageContainingAll("write role", KeelstateOptions.TLS_DIR.key());
            }
        }
    }

    @Test
    void resumePointNeedsTheWriteRole(@TempDir Path dir) throws Exception {
        try (Rig owner = rig("points", "pointowner", "--write", "points")) {
            owner.job = new JobID();
            owner.config.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.toUri().toString());
            var backend = owner.open();
            state(backend, VALUE).update(1);
            new Coordinator(owner).complete(1, backend);
            String path = new Points(cluster).newest(owner.job);
            for (String roles : List.of("--read points", "--write other", "--read points --write other")) {
                String[] role = roles.split(" ");
                Path certificate = cluster.clientCertificate("pointuser" + role[1] + role.length, role);
                owner.config.set(KeelstateOptions.TLS_DIR, certificate.toString());
                assertThatThrownBy(() -> new Coordinator(owner).resolve(path))
                        .hasMessageContainingAll(path, "write role");
                assertThat(cluster.keelctl("job", "list", "--certs-dir", certificate.toString())
                        .contains(owner.job.toString())).isEqualTo(role[1].equals("points"));
                assertThatThrownBy(() -> cluster.keelctl("job", "drop", owner.job.toString(), "--yes", "--keyspace",
                        "points", "--certs-dir", certificate.toString())).hasMessageContaining("permission denied");
            }
            assertThat(new Points(cluster).newest(owner.job)).isEqualTo(path);
        }
    }

    // F84
    @Test
    void firstOfManyJobsWithTheirOwnCertificatesReleasesItsMarks() throws Exception {
        try (Rig first = rig("first", "first", "--write", "first")) {
            KeyedStateHandle checkpoint = written(first);
            for (int job = 0; job < 20; job++) {
                new KeelstateStateBackend().configure(first.config.clone().set(KeelstateOptions.KEYSPACE, "k" + job)
                        .set(KeelstateOptions.TLS_DIR, "certificates/" + job), first.classLoader);
            }
            checkpoint.discardState();
            Await.until(() -> assertThat(first.stored.marks()).isEmpty());
        }
    }

    @Test
    void plainConnectionNamesTheTlsSetting() {
        try (Rig rig = new Rig(cluster, CacheMode.WARM)) {
            rig.config.set(KeelstateOptions.TIMEOUT, Duration.ofMillis(500));
            assertThatThrownBy(rig::open).hasMessageContaining(KeelstateOptions.TLS_DIR.key() + " (not set)");
        }
    }

    @Test
    void jobsWithDifferentRolesInOneProcessReleaseTheirMarks() throws Exception {
        try (Rig a = rig("a", "a", "--write", "a"); Rig b = rig("b", "b", "--write", "b")) {
            for (Rig rig : List.of(a, b, a, b)) {
                written(rig).discardState();
                Await.until(() -> assertThat(rig.stored.marks()).isEmpty());
            }
        }
    }
}
