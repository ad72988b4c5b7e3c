package io.keelstate.flink.internal.cache;

import static org.assertj.core.api.Assertions.assertThat;

import java.nio.ByteBuffer;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Queue;
import java.util.Random;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class ReadAheadTest {
    private static final int KEYS = 40_000;
    private static final int GROUPS = 8;

    private final MemoryStore store = new MemoryStore();
    private final Queue<Runnable> upkeep = new ArrayDeque<>();

    /** A batch of one is the synchronous API. */
    @ParameterizedTest
    @CsvSource({"1, false, false", "1, true, true", "1000, false, false", "1000, false, true", "1000, true, true"})
    void readingRestoredStateFetchesItAtMostTwice(int batch, boolean warmUp, boolean shuffled) {
        List<Range> keys = new ArrayList<>();
        byte[] state = RowKeys.statePrefix("values");
        for (int i = 0; i < KEYS; i++) {
            keys.add(Range.ofKey(i % GROUPS, RowKeys.of(state, ByteBuffer.allocate(4).putInt(i).array(), 0, 4)));
            store.rows(i % GROUPS).put(keys.get(i).from(), new byte[250]);
        }
        if (shuffled) {
            Collections.shuffle(keys, new Random(1));
        }
        store.holdReads = true;
        Cache cache = new Cache(store, 0, GROUPS, 0, new MemoryPool(256 << 20),
                WriteBuffer.fixed(1 << 20), upkeep::add);
        if (warmUp) {
            cache.warmUp();
        }
        for (int start = 0; start < KEYS; start += batch) {
            var loaded = cache.load(keys.subList(start, start + batch));
            while (!loaded.isDone()) {
                oneRoundTrip();
            }
        }
        assertThat(keys).allMatch(cache::holds);
        assertThat(store.rowsRead).isBetween(KEYS, 2 * KEYS);
        assertThat(store.reads).as("round trips").isLessThan(KEYS / 20);
    }

    private void oneRoundTrip() {
        List<Runnable> answers = List.copyOf(store.heldReads);
        store.heldReads.clear();
        answers.forEach(Runnable::run);
        while (!upkeep.isEmpty()) {
            upkeep.remove().run();
        }
    }
}
