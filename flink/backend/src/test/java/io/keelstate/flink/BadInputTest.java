package io.keelstate.flink;

import static io.keelstate.flink.Rig.checkpoint;
import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.client.testing.Ports;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.base.StringSerializer;
import org.apache.flink.configuration.StateChangelogOptions;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.memory.ByteStreamStateHandle;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Wrong settings and checkpoints fail with the cause and the remedy. */
@Tag("slow")
class BadInputTest {
    private static final ValueStateDescriptor<Integer> VALUE = new ValueStateDescriptor<>("value", Types.INT);

    private final Rig rig = new Rig(CacheMode.WARM);

    @AfterEach
    void close() {
        rig.close();
    }

    private KeyedStateHandle written() throws Exception {
        var backend = rig.open();
        state(backend, VALUE).update(1);
        return checkpoint(backend);
    }

    private void assertRefused(KeyedStateHandle handle, String... words) {
        assertThatThrownBy(() -> rig.open(handle)).hasMessageContainingAll(words);
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', value = {"endpoint|127.0.0.1:1|no setting", "endpoints|' '|gRPC addresses", "endpoints|127.0.0.1|host:port",
        "endpoints|http://127.0.0.1:1|host:port", "endpoints|127.0.0.1:99999|host:port", "timeout|0 s|above zero", "timeout|soon|soon",
        "cache-size|0|above zero", "cache-size|1 tb|heap", "write-buffer-size|0|above zero", "ttl-sweep-interval|0 s|above zero",
        "cache-size|512|512 mb", "write-buffer-size|64|64 mb", "timeout|60|60 s", "ttl-sweep-interval|30|30 s",
        "disk.size|20|20 gb", "disk.size|-1|leave it unset", "disk.size|1.5gb|whole number",
        "tls-dir|no-such-directory|no-such-directory", "application|a b/c|a b/c", "keyspace|a b/c|a b/c"})
    void badSettingIsNamed(String name, String value, String cause) {
        rig.config.setString("state.backend.keelstate." + name, value);
        assertThatThrownBy(rig::open).hasMessageContainingAll("state.backend.keelstate." + name, cause);
    }

    @Test
    void endpointsAreRequired() {
        rig.config.removeConfig(KeelstateOptions.ENDPOINTS);
        assertThatThrownBy(rig::open).hasMessageContaining("Set " + KeelstateOptions.ENDPOINTS.key());
    }

    @Test
    void changelogIsRefused() {
        rig.config.set(StateChangelogOptions.ENABLE_STATE_CHANGE_LOG, true);
        assertThatThrownBy(rig::open).hasMessageContaining(StateChangelogOptions.ENABLE_STATE_CHANGE_LOG.key());
    }

    @Test
    void unreachableClusterIsNamed() {
        String address = Ports.freeAddress();
        rig.config.set(KeelstateOptions.ENDPOINTS, List.of(address)).set(KeelstateOptions.TIMEOUT, Duration.ofMillis(300));
        assertThatThrownBy(rig::open).hasMessageContainingAll(address, KeelstateOptions.ENDPOINTS.key(), KeelstateOptions.TIMEOUT.key());
    }

    @Test
    void releasedMarkDoesNotRestore() throws Exception {
        KeyedStateHandle handle = written();
        LocalCluster.shared().keelctl("mark", "release", "flink", rig.config.get(KeelstateOptions.APPLICATION), Rig.markOf(handle), "--yes");
        assertRefused(handle, Rig.markOf(handle), "released", "Restore another checkpoint");
        rig.disposeBackends();
        rig.stored.awaitNothing();
    }

    @Test
    void anotherApplicationDoesNotRestore() throws Exception {
        KeyedStateHandle handle = written();
        String application = rig.config.get(KeelstateOptions.APPLICATION);
        rig.config.set(KeelstateOptions.APPLICATION, "other");
        assertRefused(handle, "flink/" + application, "flink/other", KeelstateOptions.APPLICATION.key());
    }

    @ParameterizedTest
    @CsvSource({"hashmap,a different StateBackend", "rocksdb,take a savepoint to change the backend"})
    void checkpointDoesNotRestoreOnAnotherBackend(String type, String cause) throws Exception {
        KeyedStateHandle handle = written();
        assertThatThrownBy(() -> rig.using(type).open(handle)).hasStackTraceContaining(cause);
    }

    @Test
    void damagedManifestDoesNotRestore() throws Exception {
        IncrementalRemoteKeyedStateHandle handle = (IncrementalRemoteKeyedStateHandle) written();
        byte[] manifest = handle.getMetaDataStateHandle().asBytesIfInMemory().orElseThrow();
        for (int at : new int[] {0, 3, 4, 5, manifest.length / 2, manifest.length - 1}) {
            byte[] flipped = manifest.clone();
            flipped[at] ^= 1;
            for (byte[] bytes : List.of(flipped, Arrays.copyOf(manifest, at))) {
                assertRefused(new IncrementalRemoteKeyedStateHandle(UUID.randomUUID(), handle.getKeyGroupRange(), 1, List.of(),
                        handle.getPrivateState(), new ByteStreamStateHandle("manifest", bytes)), "damaged", "Restore another checkpoint");
            }
        }
    }

    @Test
    void anotherKeyTypeDoesNotRestore() throws Exception {
        KeyedStateHandle handle = written();
        assertThatThrownBy(() -> rig.open(StringSerializer.INSTANCE, 0, 1, List.of(handle))).hasMessageContaining("Keep the type of the key");
    }

    @Test
    void anotherKindOfStateDoesNotRestore() throws Exception {
        var backend = rig.open(written());
        assertThatThrownBy(() -> state(backend, new ListStateDescriptor<>("value", Types.INT)))
                .hasMessageContainingAll("\"value\"", "VALUE", "LIST", "rename the state");
    }
}
