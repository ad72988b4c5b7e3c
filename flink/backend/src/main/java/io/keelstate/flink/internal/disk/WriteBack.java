package io.keelstate.flink.internal.disk;

import io.keelstate.client.Row;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** A write-back that somebody still needs: the cluster, or a page that is being read. The tier's lock guards it. */
final class WriteBack {
    final Map<Integer, List<Row>> rows;
    /** Completes when the cluster has this write-back and all before it. */
    final CompletableFuture<Void> stored;
    final CompletableFuture<Void> done = new CompletableFuture<>();
    /** The first hold is the cluster's. */
    private int holds = 1;

    WriteBack(Map<Integer, List<Row>> rows, CompletableFuture<Void> stored) {
        this.rows = rows;
        this.stored = stored;
    }

    void hold() {
        holds++;
    }

    void release() {
        if (--holds == 0 && !stored.isCompletedExceptionally()) {
            done.complete(null);
        }
    }
}
