package io.keelstate.flink.internal.cache;

import io.keelstate.client.Row;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;

/** What the cache writes back to. */
public interface RowStore extends RowSource {
    /** Whether the key group has never had a row. */
    boolean isUnused(int group);

    /** Writes rows by key group without blocking. Calls take effect in order. */
    CompletableFuture<Void> write(Map<Integer, List<Row>> rows);

    /**
     * Says that the rows do not fit the cache, so that a store may begin a copy near the task, with pages of the given
     * size. It does not block, and returns {@link #keepsCopy}.
     */
    default boolean outgrown(int pageBytes) {
        return false;
    }

    /** Whether the store has such a copy or is making one. Reading ahead would then fetch rows twice. */
    default boolean keepsCopy() {
        return false;
    }

    /** Whether a read of [from, end), or of the one key if end is null, would complete within the call. */
    default boolean isNear(int group, byte[] from, @Nullable byte[] end) {
        return false;
    }
}
