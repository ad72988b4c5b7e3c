package io.keelstate.flink.internal.cache;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class WriteBacksTest {
    private long now;
    private long paidAt;
    private final WriteBacks writeBacks = new WriteBacks(() -> now);

    /**
     * Writes a full buffer as a quota admits it: when the one before is paid for. Returns the seconds that it waited.
     */
    private long write(long bytesPerSecond) {
        long size = Math.min(writeBacks.budget(), 32 << 20);
        CompletableFuture<Void> stored = new CompletableFuture<>();
        writeBacks.add(size, stored);
        long waited = Math.max(paidAt - now, 1_000_000);
        now += waited;
        paidAt = now + TimeUnit.SECONDS.toNanos(size) / bytesPerSecond;
        stored.complete(null);
        return TimeUnit.NANOSECONDS.toSeconds(waited);
    }

    @Test
    void aWriteBackWaitsSecondsAtAnyRate() {
        for (long rate = 100_000; rate < 10_000_000; rate *= 3) {
            for (int i = 0; i < 100; i++) {
                assertThat(write(rate)).isLessThanOrEqualTo(25);
            }
        }
    }

    @Test
    void theBufferShrinksUnderANewQuotaAndGrowsAgainWithoutIt() {
        for (long rate : new long[] {1L << 30, 20_000, 1L << 30}) {
            for (int i = 0; i < 20; i++) {
                write(rate);
            }
            assertThat(writeBacks.budget() >= 32 << 20).isEqualTo(rate > 20_000);
            assertThat(write(rate)).isLessThanOrEqualTo(25);
        }
    }
}
