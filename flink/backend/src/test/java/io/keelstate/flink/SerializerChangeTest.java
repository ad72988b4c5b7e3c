package io.keelstate.flink;

import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.List;
import java.util.TreeSet;
import java.util.stream.Stream;
import org.apache.flink.api.common.serialization.SerializerConfigImpl;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.MapState;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.IntSerializer;
import org.apache.flink.api.java.typeutils.runtime.kryo.KryoSerializer;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.formats.avro.typeutils.AvroSerializer;
import org.apache.flink.runtime.checkpoint.SavepointType;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.util.EnvironmentInformation;
import org.apache.flink.util.function.FunctionWithException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.MethodSource;

/** Every way in and out keeps the values when the job's next version has another serializer. */
@Tag("slow")
class SerializerChangeTest {
    private static final int KEYS = 6;
    private static Class<Object> olderPojo;
    private static Class<Object> newerPojo;
    private static Class<Object> newerAvro;

    private final Rig rig = new Rig(CacheMode.WARM);
    private boolean withNull = true;

    private enum Snapshot { CHECKPOINT, NATIVE, CANONICAL }

    /** The first version of each has a field that the second lacks, or another order of Kryo's types. */
    private enum Change { POJO, AVRO, KRYO, CUSTOM }

    /** One version of a job's type. */
    private record Version(TypeSerializer<Object> serializer,
            FunctionWithException<Integer, Object, Exception> value) {}

    @BeforeAll
    static void compile(@TempDir Path dir) throws Exception {
        olderPojo = JobClassesTest.compile(dir.resolve("older"), "public int extra = 555; public int id;");
        newerPojo = JobClassesTest.compile(dir.resolve("newer"), "public String added; public int id;");
        newerAvro = JobClassesTest.compile(dir.resolve("avro"), "public int id;");
    }

    @AfterEach
    void close() {
        rig.close();
        Account.jobVersion = 1;
        Thread.currentThread().setContextClassLoader(getClass().getClassLoader());
    }

    /** Makes this version of the job the one that runs. */
    @SuppressWarnings("unchecked")
    private Version deploy(Change change, boolean newer) {
        Account.jobVersion = newer ? 2 : 1;
        Class<Object> pojo = !newer ? olderPojo : change == Change.AVRO ? newerAvro : newerPojo;
        rig.classLoader = pojo.getClassLoader();
        Thread.currentThread().setContextClassLoader(rig.classLoader);
        SerializerConfigImpl config = new SerializerConfigImpl();
        (newer ? List.of(TreeSet.class, ArrayDeque.class) : List.of(ArrayDeque.class, TreeSet.class))
                .forEach(config::registerKryoType);
        return switch (change) {
            case POJO -> new Version(TypeInformation.of(pojo).createSerializer(config),
                    n -> JobClassesTest.order(pojo, n));
            case AVRO -> new Version(new AvroSerializer<>(pojo), n -> JobClassesTest.order(pojo, n));
            case KRYO -> new Version(new KryoSerializer<>(Object.class, config), n -> new TreeSet<>(List.of(n, -1)));
            case CUSTOM -> new Version((TypeSerializer<Object>) (Object) new Account.Serializer(Account.jobVersion),
                    n -> new Account(n, 7));
        };
    }

    private record States(ValueState<Object> value, ListState<Object> list, MapState<Integer, Object> map,
            ValueState<Object> withTtl) {
        static States of(AbstractKeyedStateBackend<?> backend, Version version) throws Exception {
            var withTtl = new ValueStateDescriptor<>("ttl", version.serializer);
            withTtl.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofDays(100_000)).build());
            return new States(state(backend, new ValueStateDescriptor<>("value", version.serializer)),
                    state(backend, new ListStateDescriptor<>("list", version.serializer)),
                    state(backend, new MapStateDescriptor<>("map", IntSerializer.INSTANCE, version.serializer)),
                    state(backend, withTtl));
        }
    }

    private List<KeyedStateHandle> written(String type, Snapshot snapshot, Version version) throws Exception {
        var subtasks = rig.using(type).openAll(2, List.of());
        for (int key = 0; key < KEYS; key++) {
            States states = States.of(rig.select(subtasks, key), version);
            states.value.update(version.value.apply(key));
            states.list.addAll(List.of(version.value.apply(key), version.value.apply(key + 1)));
            states.map.put(1, version.value.apply(key));
            states.map.put(2, withNull ? null : version.value.apply(key));
            states.withTtl.update(version.value.apply(key));
        }
        return take(snapshot, subtasks);
    }

    private static List<KeyedStateHandle> take(Snapshot snapshot, List<AbstractKeyedStateBackend<Integer>> subtasks)
            throws Exception {
        return AllKinds.snapshots(subtasks, backend -> switch (snapshot) {
            case CHECKPOINT -> Rig.checkpoint(backend);
            case NATIVE -> Rig.finish(Rig.begin(backend, SavepointType.savepoint(SavepointFormatType.NATIVE)));
            case CANONICAL -> Rig.savepoint(backend);
        });
    }

    private void check(String type, List<KeyedStateHandle> handles, Version version) throws Exception {
        var subtasks = rig.using(type).openAll(1, handles);
        for (int key = 0; key < KEYS; key++) {
            States states = States.of(rig.select(subtasks, key), version);
            String expected = version.value.apply(key).toString();
            assertThat(states.value.value()).as(type).hasToString(expected);
            assertThat(states.list.get()).map(Object::toString)
                    .containsExactly(expected, version.value.apply(key + 1) + "");
            assertThat(states.map.values()).map(String::valueOf)
                    .containsExactlyInAnyOrder(expected, withNull ? "null" : expected);
            assertThat(states.withTtl.value()).hasToString(expected);
        }
    }

    static Stream<Arguments> waysIn() {
        return Release.BACKENDS.stream().flatMap(from -> Stream.of(Snapshot.values())
                .filter(snapshot -> !from.equals("forst") || snapshot != Snapshot.CANONICAL) // ForSt takes none
                .flatMap(snapshot -> Stream.of(Change.values()).map(change -> Arguments.of(from, snapshot, change))));
    }

    @ParameterizedTest
    @MethodSource("waysIn")
    void valuesSurviveTheWayInAndARunThatLeavesThemAlone(String from, Snapshot snapshot, Change change)
            throws Exception {
        withNull = !from.equals("hashmap") || snapshot != Snapshot.CANONICAL; // that backend cannot write one there
        if (EnvironmentInformation.getVersion().matches("1\\.20\\.0|2\\.1\\.0") && from.equals("rocksdb")) {
            withNull = change == Change.POJO || change == Change.KRYO; // it passes the null to the serializer
        }
        List<KeyedStateHandle> source = written(from, snapshot, deploy(change, false));
        Version newer = deploy(change, true);
        check("keelstate", source, newer);
        var idle = rig.openAll(3, source);
        check("keelstate", take(Snapshot.CHECKPOINT, idle), newer);
        check("keelstate", take(Snapshot.CANONICAL, idle), newer);
    }

    @ParameterizedTest
    @EnumSource
    void valuesSurviveTheWayOutOfARunThatLeavesThemAlone(Change change) throws Exception {
        withNull = false; // RocksDB cannot migrate a map that has one
        List<KeyedStateHandle> source = written("keelstate", Snapshot.CHECKPOINT, deploy(change, false));
        Version newer = deploy(change, true);
        var idle = rig.openAll(3, source);
        check("rocksdb", take(Snapshot.NATIVE, idle), newer);
        check("hashmap", take(Snapshot.CANONICAL, idle), newer);
    }

    private KeyedStateHandle mapKeyedByAccounts(String type, Snapshot snapshot) throws Exception {
        var backend = rig.using(type).open();
        state(backend, new MapStateDescriptor<>("by account", new Account.Serializer(1), IntSerializer.INSTANCE))
                .put(new Account(100, 7), 1);
        KeyedStateHandle handle = take(snapshot, List.of(backend)).get(0);
        Account.jobVersion = 2;
        rig.using("keelstate");
        return handle;
    }

    @Test
    void mapKeysInAnOldFormatAreRefusedAndTheSourceStays() throws Exception {
        KeyedStateHandle source = mapKeyedByAccounts("rocksdb", Snapshot.CANONICAL);
        var newer = new MapStateDescriptor<>("by account", new Account.Serializer(2), IntSerializer.INSTANCE);
        assertThatThrownBy(() -> state(rig.open(source), newer)).hasMessageContainingAll("\"by account\"", "key type");
        assertThatThrownBy(() -> Rig.savepoint(rig.open(source)))
                .hasMessageContainingAll("\"by account\"", "checkpoint");
        Account.jobVersion = 1;
        var older = new MapStateDescriptor<>("by account", new Account.Serializer(1), IntSerializer.INSTANCE);
        assertThat(state(rig.open(source), older).keys()).containsExactly(new Account(100, 7));
    }

    @ParameterizedTest
    @CsvSource({"hashmap,CHECKPOINT", "rocksdb,NATIVE", "rocksdb,CANONICAL"})
    void stateWithoutItsClassesIsNamed(String from, Snapshot snapshot) throws Exception {
        List<KeyedStateHandle> source = written(from, snapshot, deploy(Change.POJO, false));
        rig.using("keelstate").classLoader = getClass().getClassLoader();
        assertThatThrownBy(() -> rig.openAll(1, source))
                .hasMessageMatching("(?s).*state \"(value|list|map|ttl)\".*canonical savepoint.*");
        check("keelstate", source, deploy(Change.POJO, true));
    }
}
