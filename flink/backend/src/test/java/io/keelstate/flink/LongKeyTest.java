package io.keelstate.flink;

import static io.keelstate.flink.Rig.checkpoint;
import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.flink.internal.cache.RowKeys;
import java.io.InputStream;
import java.util.List;
import java.util.stream.IntStream;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.base.StringSerializer;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.VoidNamespace;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.streaming.api.operators.TimerHeapInternalTimer;
import org.apache.flink.streaming.api.operators.TimerSerializer;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Keys, namespaces and map keys that are longer than the cluster allows. */
@Tag("slow")
class LongKeyTest {
    private static final ListStateDescriptor<byte[]> LIST = new ListStateDescriptor<>("list", byte[].class);
    private static final MapStateDescriptor<String, Integer> MAP =
            new MapStateDescriptor<>("map", Types.STRING, Types.INT);
    /** The first ones lie around the longest key that is stored as it is. */
    private static final List<String> KEYS =
            IntStream.concat(IntStream.range(32_735, 32_755), IntStream.of(40_000, 100_000))
            .mapToObj("k"::repeat).toList();

    private static AbstractKeyedStateBackend<String> open(Rig rig, KeyedStateHandle... handles) throws Exception {
        return rig.open(StringSerializer.INSTANCE, 0, 1, List.of(handles));
    }

    private static void check(AbstractKeyedStateBackend<String> backend) throws Exception {
        assertThat(backend.getKeys("list", VoidNamespace.INSTANCE).map(String::length))
                .containsExactlyInAnyOrderElementsOf(KEYS.stream().map(String::length).toList());
        var timers = backend.create("timers",
                new TimerSerializer<>(StringSerializer.INSTANCE, VoidNamespaceSerializer.INSTANCE));
        for (String key : KEYS) {
            backend.setCurrentKey(key);
            assertThat(state(backend, LIST).get()).map(element -> element.length).containsExactly(1, sizeFor(key));
            assertThat(timers.poll().getKey().length()).isEqualTo(key.length());
        }
        backend.setCurrentKey("short");
        assertThat(state(backend, MAP).entries()).allMatch(entry -> entry.getKey().length() == entry.getValue())
                .hasSize(KEYS.size());
    }

    private static int sizeFor(String key) {
        return key.length() % 20 == 0 ? 2 << 20 : 2;
    }

    @ParameterizedTest
    @EnumSource(names = {"WARM", "TINY"})
    void theyWorkInEveryKindOfSnapshot(CacheMode mode) throws Exception {
        try (Rig rig = new Rig(mode)) {
            var backend = open(rig);
            var timers = backend.create("timers",
                    new TimerSerializer<>(StringSerializer.INSTANCE, VoidNamespaceSerializer.INSTANCE));
            for (String key : KEYS) {
                backend.setCurrentKey(key);
                state(backend, LIST).addAll(List.of(new byte[1], new byte[sizeFor(key)]));
                timers.add(new TimerHeapInternalTimer<>(key.length(), key, VoidNamespace.INSTANCE));
                backend.setCurrentKey("short");
                state(backend, MAP).put(key, key.length());
            }
            check(open(rig, checkpoint(backend)));
            var rocksDb = open(rig.using("rocksdb"), Rig.savepoint(backend));
            KeyedStateHandle back = checkpoint(rocksDb);
            check(rocksDb);
            check(open(rig.using("keelstate"), back));
        }
    }

    private static int versionOf(KeyedStateHandle checkpoint) throws Exception {
        try (InputStream in = ((IncrementalKeyedStateHandle) checkpoint).getMetaDataStateHandle().openInputStream()) {
            return in.readAllBytes()[4];
        }
    }

    @Test
    void onlyACheckpointThatHasOneGetsTheSecondVersion() throws Exception {
        try (Rig rig = new Rig(CacheMode.COLD)) {
            var backend = rig.open();
            state(backend, MAP).put("k".repeat(32_000), 1);
            assertThat(versionOf(checkpoint(backend))).isEqualTo(1);
            state(backend, MAP).put("k".repeat(70_000), 2);
            var restored = rig.open(checkpoint(backend));
            assertThat(versionOf(checkpoint(restored))).isEqualTo(2);
            state(restored, MAP).remove("k".repeat(70_000));
            KeyedStateHandle without = checkpoint(restored);
            assertThat(versionOf(without)).isEqualTo(1);
            assertThat(rig.stored.rows(Rig.markOf(without), RowKeys.FIRST)).isEqualTo(1);
        }
    }
}
