package io.keelstate.flink.internal.cache;

import static org.assertj.core.api.Assertions.assertThat;

import java.nio.ByteBuffer;
import java.util.Random;
import java.util.function.IntSupplier;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** What the cache keeps of rows that the task's disk has too. It holds about a fifth of them. */
class EvictionTest {
    private static final int KEYS = 20_000;
    private static final byte[] STATE = RowKeys.statePrefix("values");

    private final MemoryStore store = new MemoryStore();
    private final Random random = new Random(1);
    private Cache cache;

    private static byte[] key(int number) {
        return RowKeys.of(STATE, ByteBuffer.allocate(4).putInt(number).array(), 0, 4);
    }

    @BeforeEach
    void fill() {
        store.near = true;
        cache = new Cache(store, 0, 1, 0, new MemoryPool(1 << 20),
                WriteBuffer.fixed(64 << 10), Runnable::run);
        for (int i = 0; i < KEYS; i++) {
            cache.run(Op.put(0, key(i), new byte[200]));
        }
    }

    private double hitRate(int reads, IntSupplier keys) {
        int before = store.reads;
        for (int i = 0; i < reads; i++) {
            assertThat(cache.run(Op.get(0, key(keys.getAsInt())))).hasSize(200);
        }
        assertThat(cache.used()).isLessThanOrEqualTo(1 << 20);
        return 1 - (double) (store.reads - before) / reads;
    }

    @Test
    void uniformReadsLeaveThePackedBlocksInPlace() {
        hitRate(KEYS, () -> random.nextInt(KEYS));
        // In blocks of one row each, the same memory would hold an eighth of the keys.
        assertThat(hitRate(5 * KEYS, () -> random.nextInt(KEYS))).isGreaterThan(0.17);
    }

    @Test
    void hotKeysStayAmongColdOnes() {
        IntSupplier keys = () -> random.nextBoolean() ? 17 * random.nextInt(200) : random.nextInt(KEYS);
        hitRate(2 * KEYS, keys);
        assertThat(hitRate(KEYS, keys)).isGreaterThan(0.5);
    }

    @Test
    void keysThatAreReadInTurnsReplaceThoseThatNobodyReads() {
        hitRate(KEYS, () -> random.nextInt(KEYS));
        int[] turn = {0};
        IntSupplier keys = () -> 3 * (turn[0]++ % 1500);
        hitRate(10 * 1500, keys);
        assertThat(hitRate(1500, keys)).isOne();
    }
}
