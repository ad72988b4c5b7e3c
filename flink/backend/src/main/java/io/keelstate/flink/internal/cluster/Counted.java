package io.keelstate.flink.internal.cluster;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowSource;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.LongAdder;
import javax.annotation.Nullable;

/** Adds up the keys and values that a source answers. */
record Counted(RowSource source, LongAdder bytes) implements RowSource {
    private static int length(@Nullable byte[] value) {
        return value == null ? 0 : value.length;
    }

    @Override
    public CompletableFuture<List<byte[]>> get(int group, List<byte[]> keys) {
        return source.get(group, keys).thenApply(values -> {
            values.forEach(value -> bytes.add(length(value)));
            return values;
        });
    }

    @Override
    public CompletableFuture<Page> page(int group, byte[] from, byte[] end, int maxRows, int maxBytes,
            boolean keysOnly) {
        return source.page(group, from, end, maxRows, maxBytes, keysOnly).thenApply(page -> {
            for (Row row : page.rows()) {
                bytes.add(row.key().length + length(row.value()));
            }
            return page;
        });
    }
}
