package io.keelstate.client.internal;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.annotation.concurrent.GuardedBy;

/** Counts the bytes of writes that the client still holds. Any thread may use it. */
final class Room {
    private final long limit;
    @GuardedBy("this")
    private final List<CompletableFuture<Void>> waiters = new ArrayList<>();
    @GuardedBy("this")
    private long held;

    Room(long limit) {
        this.limit = limit;
    }

    synchronized long held() {
        return held;
    }

    synchronized void take(long bytes) {
        held += bytes;
    }

    void give(long bytes) {
        List<CompletableFuture<Void>> woken;
        synchronized (this) {
            held -= bytes;
            if (held >= limit || waiters.isEmpty()) {
                return;
            }
            woken = List.copyOf(waiters);
            waiters.clear();
        }
        woken.forEach(waiter -> waiter.complete(null));
    }

    synchronized CompletableFuture<Void> await() {
        if (held < limit) {
            return CompletableFuture.completedFuture(null);
        }
        CompletableFuture<Void> waiter = new CompletableFuture<>();
        waiters.add(waiter);
        return waiter;
    }
}
