package io.keelstate.flink.internal.cache;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.nio.charset.StandardCharsets;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Consumer;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Random operations against plain maps. Reads arrive late and in any order, and the cache is replaced as in a restore. */
class CacheModelTest {
    private static final byte[] MAPS = RowKeys.statePrefix("maps");
    private static final byte[] LISTS = RowKeys.statePrefix("lists");
    private static final int GROUPS = 2;

    private final Map<Integer, TreeMap<String, String>> maps = new HashMap<>();
    private final Map<Integer, List<String>> lists = new HashMap<>();
    /** Flink runs one record of a key at a time. */
    private final Set<Integer> busy = new HashSet<>();
    private final Queue<Runnable> upkeep = new ArrayDeque<>();
    private MemoryStore store;
    private Cache cache;
    private Random random;
    private long limit;

    @ParameterizedTest
    @ValueSource(longs = {1, 4 << 10, 48 << 10, 256 << 10, 64 << 20})
    void equalsTheModel(long cacheBytes) {
        limit = cacheBytes;
        for (int seed = 0; seed < 12; seed++) {
            random = new Random(seed);
            maps.clear();
            lists.clear();
            store = new MemoryStore();
            store.holdReads = true;
            store.near = seed % 3 == 2;
            cache = new Cache(store, 0, GROUPS, 0, new MemoryPool(limit),
                    WriteBuffer.fixed(32 << 10), upkeep::add);
            int keys = 4 << 2 * (seed % 4);
            for (int step = 0; step < 6000; step++) {
                step(random.nextInt(keys), step);
            }
            restore();
            for (int key = 0; key < keys; key++) {
                checkMap(key);
                checkList(key);
                drain();
            }
        }
    }

    private void step(int key, int step) {
        if (random.nextInt(1500) == 0) {
            restore();
        } else if (random.nextInt(100) == 0) {
            cache.flushAnd(sequence -> null);
        }
        while (!store.heldReads.isEmpty() && random.nextInt(4) == 0) {
            store.heldReads.remove(random.nextInt(store.heldReads.size())).run();
            runUpkeep();
        }
        if (!busy.contains(key)) {
            operate(key, step + "x".repeat(random.nextInt(10) == 0 ? random.nextInt(3000) : random.nextInt(40)));
        }
        assertThat(cache.used()).isLessThanOrEqualTo(Math.max(limit, 16 << 10));
    }

    private void operate(int key, String value) {
        TreeMap<String, String> map = map(key);
        List<String> list = list(key);
        String entry = "e" + random.nextInt(1 << random.nextInt(8));
        byte[] row = RowKeys.concat(cell(MAPS, key), bytes(entry), entry.length());
        int group = key % GROUPS;
        switch (random.nextInt(16)) {
            case 0, 1, 2, 3, 4 -> start(key, Op.put(group, row, bytes(value)), done -> map.put(entry, value));
            case 5, 6 -> start(key, Op.put(group, row, null), done -> map.remove(entry));
            case 7, 8 -> start(key, Op.get(group, row), got -> assertThat(text(got)).isEqualTo(map.get(entry)));
            case 9 -> checkMap(key);
            case 10, 11, 12 -> start(key, Op.append(group, cell(LISTS, key), bytes(value)), done -> list.add(value));
            case 13 -> checkList(key);
            default -> operateRarely(key, value);
        }
    }

    private void operateRarely(int key, String value) {
        int group = key % GROUPS;
        int source = key ^ GROUPS;
        switch (random.nextInt(12)) {
            case 0 -> start(key, Op.clear(group, cell(MAPS, key)), done -> map(key).clear());
            case 1 -> start(key, Op.clear(group, cell(LISTS, key)), done -> list(key).clear());
            case 2 -> start(key, Op.replaceList(group, cell(LISTS, key), bytes(value)), done -> lists.put(key, new ArrayList<>(List.of(value))));
            case 3 -> {
                if (busy.add(source)) {
                    start(key, Op.mergeLists(group, cell(LISTS, key), List.of(cell(LISTS, source))), done -> {
                        list(key).addAll(list(source));
                        list(source).clear();
                        busy.remove(source);
                    });
                }
            }
            default -> start(key, Op.page(group, RowKeys.FIRST, RowKeys.END, 1), page -> assertThat(page.rows()).hasSizeLessThan(2));
        }
    }

    private void checkList(int key) {
        start(key, Op.readList(key % GROUPS, cell(LISTS, key)),
                got -> assertThat(text(got)).isEqualTo(list(key).isEmpty() ? null : String.join(",", list(key))));
    }

    private void checkMap(int key) {
        readMap(key, cell(MAPS, key), new ArrayList<>());
    }

    private void readMap(int key, byte[] from, List<String> seen) {
        byte[] cell = cell(MAPS, key);
        start(key, Op.pageOfCell(key % GROUPS, from, RowKeys.prefixEnd(cell), 1 + random.nextInt(40)), (Page page) -> {
            for (Row row : page.rows()) {
                seen.add(text(row.key()).substring(cell.length) + "=" + text(row.value()));
            }
            if (page.next() != null) {
                assertThat(page.rows()).isNotEmpty();
                readMap(key, page.next(), seen);
            } else {
                assertThat(seen).isEqualTo(map(key).entrySet().stream().map(Object::toString).toList());
            }
        });
    }

    /** The check runs on the test's thread, outside any future that would swallow its failure. */
    private <T> void start(int key, Op<T> op, Consumer<T> check) {
        busy.add(key);
        cache.start(op).whenComplete((result, failure) -> upkeep.add(() -> {
            assertThat(failure).isNull();
            busy.remove(key);
            check.accept(result);
        }));
        runUpkeep();
    }

    private void runUpkeep() {
        while (!upkeep.isEmpty()) {
            upkeep.remove().run();
        }
    }

    private void drain() {
        while (!store.heldReads.isEmpty()) {
            store.heldReads.remove(0).run();
            runUpkeep();
        }
        assertThat(busy).isEmpty();
    }

    private void restore() {
        drain();
        cache = new Cache(store, 0, GROUPS, cache.flushAnd(sequence -> sequence), new MemoryPool(limit),
                WriteBuffer.fixed(32 << 10), upkeep::add);
        if (random.nextBoolean()) {
            cache.warmUp();
        }
    }

    private TreeMap<String, String> map(int key) {
        return maps.computeIfAbsent(key, k -> new TreeMap<>());
    }

    private List<String> list(int key) {
        return lists.computeIfAbsent(key, k -> new ArrayList<>());
    }

    /** Some cells end in 0xFF. */
    private static byte[] cell(byte[] state, int key) {
        return RowKeys.of(state, new byte[] {(byte) (key >> 2), (byte) -(key & 3)}, 0, 2);
    }

    private static byte[] bytes(String text) {
        return text.getBytes(StandardCharsets.ISO_8859_1);
    }

    private static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, StandardCharsets.ISO_8859_1);
    }
}
