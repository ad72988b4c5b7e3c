package io.keelstate.flink;

import static io.keelstate.flink.Rig.checkpoint;
import static io.keelstate.flink.Rig.state;
import static org.assertj.core.api.Assertions.assertThat;

import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.stream.IntStream;
import javax.tools.ToolProvider;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.MapState;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;

/** State of types that only the job's class loader has. */
@Tag("slow")
class JobClassesTest {
    private static final StateTtlConfig TTL = StateTtlConfig.newBuilder(Duration.ofMillis(100)).build();
    private static Class<Object> older;
    private static Class<Object> newer;

    @BeforeAll
    static void compile(@TempDir Path dir) throws Exception {
        older = compile(dir.resolve("older"), "public int id;");
        newer = compile(dir.resolve("newer"), "public String added; public int id;");
    }

    @SuppressWarnings("unchecked")
    static Class<Object> compile(Path dir, String fields) throws Exception {
        Path source = Files.writeString(Files.createDirectory(dir).resolve("Order.java"),
                "public class Order { " + fields + " public String toString() { return String.valueOf(id); } }");
        assertThat(ToolProvider.getSystemJavaCompiler().run(null, null, null, "-proc:none", "-cp", dir.toString(), source.toString())).isZero();
        return (Class<Object>) new URLClassLoader(new URL[] {dir.toUri().toURL()}, JobClassesTest.class.getClassLoader()).loadClass("Order");
    }

    static Object order(Class<Object> type, int id) throws Exception {
        Object order = type.getConstructor().newInstance();
        type.getField("id").setInt(order, id);
        return order;
    }

    @AfterEach
    void leaveTheJob() {
        Thread.currentThread().setContextClassLoader(JobClassesTest.class.getClassLoader());
    }

    private static AbstractKeyedStateBackend<Integer> open(Rig rig, Class<Object> type, KeyedStateHandle... handles) throws Exception {
        rig.classLoader = type.getClassLoader();
        Thread.currentThread().setContextClassLoader(rig.classLoader);
        return rig.open(handles);
    }

    private record Orders(MapState<Integer, Object> map, ListState<Object> list, ValueState<Object> value) {
        static Orders of(AbstractKeyedStateBackend<?> backend, TypeInformation<Object> type, boolean ttl) throws Exception {
            var map = new MapStateDescriptor<>("map", Types.INT, type);
            var list = new ListStateDescriptor<>("list", type);
            var value = new ValueStateDescriptor<>("value", type);
            if (ttl) {
                List.of(map, list, value).forEach(descriptor -> descriptor.enableTimeToLive(TTL));
            }
            return new Orders(state(backend, map), state(backend, list), state(backend, value));
        }

        /** Order n is written at time n. */
        void fill(Rig rig, Class<Object> type) throws Exception {
            for (int id = 0; id < 40; id++) {
                rig.now.set(id);
                map.put(id, order(type, id));
                list.add(order(type, id));
                value.update(order(type, id));
            }
        }

        void checkFrom(int first) throws Exception {
            List<String> ids = IntStream.range(first, 40).mapToObj(String::valueOf).toList();
            assertThat(map.values()).map(Object::toString).isEqualTo(ids);
            assertThat(list.get()).map(Object::toString).isEqualTo(ids);
            assertThat(value.value()).hasToString("39");
        }
    }

    // K9
    @EachCache
    void addedFieldKeepsEntriesAndTheirExpiry(CacheMode mode) throws Exception {
        for (boolean ttl : new boolean[] {false, true}) {
            try (Rig rig = new Rig(mode)) {
                var first = open(rig, older);
                Orders.of(first, Types.POJO(older), ttl).fill(rig, older);
                KeyedStateHandle before = checkpoint(first);
                var second = open(rig, newer, before);
                Orders.of(second, Types.POJO(newer), ttl).checkFrom(0);
                Orders migrated = Orders.of(open(rig, newer, checkpoint(second)), Types.POJO(newer), ttl);
                migrated.checkFrom(0);
                rig.now.set(119);
                migrated.checkFrom(ttl ? 20 : 0);
                Orders.of(open(rig, older, before), Types.POJO(older), ttl).checkFrom(ttl ? 20 : 0);
            }
        }
    }

    // K10
    @EachCache
    void sweepDeletesOnlyExpiredElementsOfKryoTypes(CacheMode mode) throws Exception {
        try (Rig rig = new Rig(mode)) {
            rig.config.set(KeelstateOptions.TTL_SWEEP_INTERVAL, Duration.ofMillis(10));
            var backend = open(rig, older);
            Orders.of(backend, Types.GENERIC(older), true).fill(rig, older);
            rig.now.set(119);
            // A reader whose clock stands at 0 sees every element that is still stored.
            try (Rig past = new Rig(mode)) {
                past.config.addAll(rig.config);
                Await.until(() -> Orders.of(open(past, older, checkpoint(backend)), Types.GENERIC(older), true).checkFrom(20));
            }
        }
    }
}
