package io.keelstate.flink;

import static io.keelstate.flink.Rig.checkpoint;
import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.List;
import java.util.UUID;
import java.util.stream.Stream;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.common.typeutils.base.StringSerializer;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.checkpoint.CheckpointType;
import org.apache.flink.runtime.checkpoint.SavepointType;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle.HandleAndLocalPath;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.memory.ByteStreamStateHandle;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Checkpoints and native savepoints of other backends. */
@Tag("slow")
class NativeSnapshotTest {
    private static final ValueStateDescriptor<Integer> VALUE = new ValueStateDescriptor<>("value", Types.INT);

    private final Rig rig = new Rig(CacheMode.TINY);

    @AfterEach
    void close() {
        rig.close();
    }

    private KeyedStateHandle writtenBy(String type) throws Exception {
        var backend = rig.using(type).open();
        state(backend, VALUE).update(1);
        rig.using("keelstate");
        return checkpoint(backend);
    }

    static KeyedStateHandle describedBy(byte[] meta) {
        return new IncrementalRemoteKeyedStateHandle(UUID.randomUUID(), KeyGroupRange.of(0, 5), 1, List.of(), List.of(),
                new ByteStreamStateHandle("meta", meta));
    }

    static Stream<Object[]> snapshots() {
        return Stream.of("hashmap,false,false,6,2,3", "hashmap,false,true,300,3,1", "rocksdb,false,false,6,3,2",
                "rocksdb,true,false,300,2,3", "rocksdb,true,true,128,1,1", "forst,true,false,6,2,3",
                "forst,true,true,300,3,2").<Object[]>map(row -> row.split(","))
                .filter(row -> Release.BACKENDS.contains(row[0]));
    }

    @ParameterizedTest
    @MethodSource("snapshots")
    void restoresAtAnyParallelism(String from, boolean incremental, boolean savepoint, int maxParallelism, int before, int after) throws Exception {
        rig.maxParallelism = maxParallelism;
        rig.using(from).config.set(CheckpointingOptions.INCREMENTAL_CHECKPOINTS, incremental);
        var source = rig.openAll(before, List.of());
        AllKinds.write(rig, source, 1);
        AllKinds.write(rig, source, 2);
        var type = savepoint ? SavepointType.savepoint(SavepointFormatType.NATIVE) : CheckpointType.CHECKPOINT;
        var target = rig.using("keelstate").openAll(after, AllKinds.snapshots(source, backend -> Rig.finish(Rig.begin(backend, type))));
        AllKinds.check(rig, target, 2);
        AllKinds.write(rig, target, 3);
        var next = rig.openAll(before, AllKinds.snapshots(target, Rig::checkpoint));
        AllKinds.check(rig, next, 3);
        rig.now.set(AllKinds.TTL_MS);
        AllKinds.check(rig, next, 3);
    }

    @ParameterizedTest
    @ValueSource(strings = {"hashmap", "rocksdb"})
    void anotherKeyTypeIsRefused(String from) throws Exception {
        List<KeyedStateHandle> handles = List.of(writtenBy(from));
        rig.open().close(); // it declares the application, which a refused restore need not do
        assertThatThrownBy(() -> rig.open(StringSerializer.INSTANCE, 0, 1, handles)).hasMessageContainingAll(from, "Keep the type of the key");
        rig.stored.awaitNothing();
        assertThat(state(rig.open(handles.get(0)), VALUE).value()).isEqualTo(1);
    }

    @Test
    void missingTableIsRefused() throws Exception {
        IncrementalRemoteKeyedStateHandle whole = (IncrementalRemoteKeyedStateHandle) writtenBy("rocksdb");
        List<HandleAndLocalPath> rest = whole.getPrivateState().stream().filter(file -> !file.getLocalPath().endsWith(".sst")).toList();
        assertThatThrownBy(() -> rig.open(new IncrementalRemoteKeyedStateHandle(UUID.randomUUID(), whole.getKeyGroupRange(), 1, List.of(), rest,
                whole.getMetaDataStateHandle()))).hasMessageContainingAll("rocksdb", "files are complete")
                .hasMessageFindingMatch("\\d\\.(sst|ldb)"); // Flink 1.20 names the suffix that it has tried last
    }

    @Test
    void unknownDescriptionIsRefused() {
        assertThatThrownBy(() -> rig.open(describedBy(new byte[] {1, 2, 3, 4, 5, 6})))
                .hasMessageContainingAll("not Keelstate's", "canonical savepoint");
    }
}
