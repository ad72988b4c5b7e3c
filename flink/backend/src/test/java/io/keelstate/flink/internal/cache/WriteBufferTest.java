package io.keelstate.flink.internal.cache;

import static org.assertj.core.api.Assertions.assertThat;

import java.nio.ByteBuffer;
import java.util.Random;
import org.junit.jupiter.api.Test;

/** A job that rewrites rows of one and a half write buffers, with a checkpoint every 10 s of simulated time. */
class WriteBufferTest {
    private static final int GROUPS = 32;
    private static final int BUFFER = 1 << 20;
    private static final int ROW_BYTES = Block.HEADER + 11 + 100 + Block.FLIGHT_OVERHEAD;
    private static final int KEYS = BUFFER * 3 / 2 / ROW_BYTES;
    private static final int RECORDS = 100_000;
    private static final byte[] STATE = RowKeys.statePrefix("values");

    private long nanos = -77;

    private record Interval(int rowsSent, int rowsAtCheckpoint) {}

    private Interval lastInterval(boolean grows) {
        MemoryStore store = new MemoryStore();
        Cache cache = new Cache(store, 0, GROUPS, 0, new MemoryPool(16 << 20),
                new WriteBuffer(BUFFER, grows, () -> nanos), Runnable::run);
        Random random = new Random(1);
        Interval last = null;
        for (int checkpoint = 0; checkpoint < 4; checkpoint++) {
            int start = store.rowsWritten;
            for (int record = 0; record < RECORDS; record++) {
                int key = random.nextInt(KEYS);
                cache.run(Op.put(key % GROUPS, RowKeys.of(STATE, ByteBuffer.allocate(4).putInt(key).array(), 0, 4),
                        ByteBuffer.allocate(100).putLong(nanos).array()));
                nanos += 10_000_000_000L / RECORDS;
            }
            int before = store.rowsWritten;
            cache.flushAnd(sequence -> null);
            last = new Interval(store.rowsWritten - start, store.rowsWritten - before);
        }
        return last;
    }

    @Test
    void itSendsFewerRowsAndLeavesNoMoreToTheCheckpoint() {
        Interval fixed = lastInterval(false);
        Interval growing = lastInterval(true);
        assertThat(fixed.rowsSent).as("sending all at once would be 0.6 rows a record").isLessThan(RECORDS * 45 / 100);
        assertThat(growing.rowsSent).isLessThan(fixed.rowsSent / 4);
        assertThat(fixed.rowsAtCheckpoint).isLessThanOrEqualTo(BUFFER / ROW_BYTES + 1);
        assertThat(growing.rowsAtCheckpoint).isLessThanOrEqualTo(BUFFER / ROW_BYTES + 1);
    }

    @Test
    void itGrowsOnlyByWhatTheStoreTakesAndTheCacheHolds() {
        WriteBuffer buffer = new WriteBuffer(100, true, () -> nanos);
        buffer.checkpoint();
        assertThat(buffer.now(4000, 5000)).as("no interval is known").isEqualTo(100);
        nanos += 60_000_000_000L;
        buffer.checkpoint();
        assertThat(buffer.now(4000, 5000)).isEqualTo(1000);
        assertThat(buffer.now(4000, 500)).isEqualTo(500);
        nanos += 59_000_000_000L;
        assertThat(buffer.now(4000, 500)).isEqualTo(200);
        nanos += 3600_000_000_000L;
        assertThat(buffer.now(4000, 5000)).as("the checkpoint is overdue").isEqualTo(100);
        buffer.checkpoint();
        nanos += 60_000_000_000L;
        assertThat(buffer.now(4000, 5000)).as("one long interval does not count").isEqualTo(100);
    }
}
