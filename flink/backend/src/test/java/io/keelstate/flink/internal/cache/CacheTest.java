package io.keelstate.flink.internal.cache;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.nio.ByteBuffer;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

/** Counts the work that the cache gives the store. */
class CacheTest {
    private static final byte[] STATE = RowKeys.statePrefix("state");
    private static final byte[] VALUE = new byte[100];

    private final MemoryStore store = new MemoryStore();
    private final Queue<Runnable> upkeep = new ArrayDeque<>();

    private Cache cache(long bytes) {
        return new Cache(store, 0, 1, 0, new MemoryPool(bytes),
                WriteBuffer.fixed(1 << 20), upkeep::add);
    }

    /** Scattered, so that new keys fall between old ones. */
    private static byte[] key(int number) {
        return RowKeys.of(STATE, ByteBuffer.allocate(4).putInt(Integer.reverse(number)).array(), 0, 4);
    }

    private void runUpkeep() {
        while (!upkeep.isEmpty()) {
            upkeep.remove().run();
        }
    }

    private void fill(int keys) {
        for (int i = 0; i < keys; i++) {
            store.rows(0).put(key(i), VALUE);
        }
    }

    private void addNewKeys(Cache cache, int from, int to) {
        for (int i = from; i < to; i++) {
            assertThat(cache.run(Op.get(0, key(i)))).isNull();
            cache.run(Op.put(0, key(i), VALUE));
            assertThat(cache.used()).isLessThanOrEqualTo(cache.limit());
            runUpkeep();
        }
    }

    @Test
    void newKeysAreNoMissesWhenTheStateIsTenTimesTheCache() {
        addNewKeys(cache(512 << 10), 0, 50_000);
        assertThat(store.reads).isLessThan(50_000 / 20);
    }

    @Test
    void newKeysStopBeingMissesAfterARestore() {
        fill(40_000);
        addNewKeys(cache(512 << 10), 40_000, 50_000);
        assertThat(store.reads).isLessThan(10_000 / 10);
    }

    @Test
    void aWarmedCacheAnswersEverything() {
        fill(10_000);
        Cache cache = cache(16 << 20);
        cache.warmUp();
        runUpkeep();
        store.reads = 0;
        for (int i = 0; i < 20_000; i++) {
            assertThat(cache.run(Op.get(0, key(i))) != null).isEqualTo(i < 10_000);
        }
        assertThat(store.reads).isZero();
    }

    @Test
    void aColdCacheReadsNeighboursAlong() {
        fill(10_000);
        Cache cache = cache(16 << 20);
        for (int i = 0; i < 10_000; i++) {
            assertThat(cache.run(Op.get(0, key(i)))).isEqualTo(VALUE);
        }
        assertThat(store.reads).isLessThan(10_000 / 20);
    }

    @Test
    void theMissesOfABatchShareOneRead() {
        fill(1000);
        List<byte[]> answers = new ArrayList<>();
        List<Cache.Call<?>> calls = new ArrayList<>();
        for (int i = 0; i < 1000; i++) {
            Cache.Call<byte[]> call = new Cache.Call<>(Op.get(0, key(i)));
            call.done().thenAccept(answers::add);
            calls.add(call);
        }
        cache(1).start(calls);
        runUpkeep();
        assertThat(answers).hasSize(1000).doesNotContainNull();
        assertThat(store.reads).isEqualTo(1);
    }

    /** The client fills a request with reads whose answers may have 8 MiB together. */
    @Test
    void aLoadAsksForALargePageOnlyIfItsCellIsLong() {
        for (int i = 0; i < 4000; i++) {
            store.rows(0).put(RowKeys.concat(key(i < 200 ? 0 : 1), key(i), key(i).length), VALUE);
        }
        Cache cache = cache(64 << 20);
        Range few = Range.ofCell(0, key(0), 4096);
        cache.load(List.of(few));
        runUpkeep();
        assertThat(cache.holds(few)).isTrue();
        assertThat(store.reads).isEqualTo(1);
        assertThat((8 << 20) / store.mostBytesAsked).isGreaterThanOrEqualTo(128);

        Range many = Range.ofCell(0, key(1), 4096);
        cache.load(List.of(many));
        runUpkeep();
        assertThat(cache.holds(many)).isTrue();
        assertThat(store.reads).isEqualTo(3);
    }

    @Test
    void onlyTheLastOfManyChangesIsWritten() {
        Cache cache = cache(16 << 20);
        for (int i = 0; i < 1000; i++) {
            cache.run(Op.put(0, key(0), new byte[i % 50]));
            cache.run(Op.put(0, key(1 + i), VALUE));
            cache.run(Op.put(0, key(1 + i), null));
            cache.run(Op.append(0, key(-1), new byte[9]));
        }
        cache.flushAnd(sequence -> null);
        assertThat(store.rowsWritten).isEqualTo(1 + 10);
        cache.run(Op.put(0, key(0), new byte[49]));
        cache.flushAnd(sequence -> null);
        assertThat(store.rowsWritten).isEqualTo(1 + 10);
    }

    @Test
    void aRowStaysUntilItsWriteIsAcknowledged() {
        fill(5000);
        Cache cache = cache(64 << 10);
        store.holdWrites = true;
        cache.run(Op.put(0, key(0), new byte[] {1}));
        cache.run(Op.put(0, key(1), null));
        cache.flushAnd(sequence -> null);
        for (int i = 2; i < 5000; i++) {
            cache.run(Op.get(0, key(i)));
        }
        assertThat(cache.run(Op.get(0, key(0)))).containsExactly(1);
        assertThat(cache.run(Op.get(0, key(1)))).isNull();
    }

    @Test
    void aReadThatAWriteHasOvertakenIsRepeated() {
        fill(1);
        Cache cache = cache(1);
        store.holdReads = true;
        CompletableFuture<byte[]> read = cache.start(Op.get(0, key(0)));
        store.holdReads = false;
        cache.run(Op.put(0, key(0), new byte[] {1}));
        store.heldReads.remove(0).run();
        runUpkeep();
        assertThat(read.getNow(null)).containsExactly(1);
    }

    @Test
    void aRefusedWriteFailsEveryLaterCall() {
        Cache cache = cache(1 << 20);
        cache.run(Op.put(0, key(0), VALUE));
        store.refusal = new IllegalStateException("refused");
        cache.flushAnd(sequence -> null);
        store.refusal = null;
        assertThatThrownBy(() -> cache.run(Op.get(0, key(0)))).hasMessage("refused");
        assertThatThrownBy(() -> cache.flushAnd(sequence -> null)).hasMessage("refused");
    }

    @Test
    void deletedRowsGiveTheirMemoryBack() {
        Cache cache = cache(64 << 20);
        for (int round = 0; round < 2; round++) {
            for (int i = 0; i < 50_000; i++) {
                cache.run(Op.put(0, key(i), round == 0 ? VALUE : null));
            }
            cache.flushAnd(sequence -> null);
        }
        assertThat(cache.used()).isLessThan(16 << 10);
    }

    @Test
    void theCachesOfASlotShareItsMemoryByNeed() {
        MemoryPool pool = new MemoryPool(1 << 20);
        Cache small = new Cache(new MemoryStore(), 0, 1, 0, pool, WriteBuffer.fixed(1 << 20), upkeep::add);
        Cache large = new Cache(store, 0, 1, 0, pool, WriteBuffer.fixed(1 << 20), upkeep::add);
        for (int round = 0; round < 10; round++) {
            addNewKeys(large, round * 2000, (round + 1) * 2000);
            large.rebalance();
            small.rebalance();
            assertThat(small.limit() + large.limit()).isLessThanOrEqualTo(1 << 20);
        }
        assertThat(large.limit()).isGreaterThan(5 * small.limit());
        small.close();
        assertThat(large.limit()).isEqualTo(1 << 20);
    }
}
