package io.keelstate.flink.internal.snapshot;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.Lists;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cache.RowSource;
import io.keelstate.flink.internal.cache.StoreException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;

/** Reads a range of a version that does not change, one page ahead and past the cache. */
public final class StoredRows {
    private static final int PAGE_ROWS = 4096;
    private static final int PAGE_BYTES = 1 << 20;

    private final RowSource source;
    private final int group;
    private final byte[] end;
    @Nullable
    private CompletableFuture<Page> coming;
    private List<Row> page = List.of();
    private int index;

    public StoredRows(RowSource source, int group, byte[] from, byte[] end) {
        this.source = source;
        this.group = group;
        this.end = end;
        request(from);
    }

    private void request(@Nullable byte[] from) {
        coming = from == null ? null : source.page(group, from, end, PAGE_ROWS, PAGE_BYTES, false);
    }

    /** Returns null at the end. */
    @Nullable
    public Row peek() {
        while (index == page.size() && coming != null) {
            Page arrived = StoreException.await(coming);
            request(arrived.next());
            page = arrived.rows();
            index = 0;
        }
        return index < page.size() ? page.get(index) : null;
    }

    /** The key of the row that {@link #peek} has returned. */
    public byte[] nextKey() {
        return requireNonNull(peek()).key();
    }

    /** Takes the row that {@link #peek} has returned. */
    public Row take() {
        return page.get(index++);
    }

    /** Takes that row and the other segments of its list, as one row under the key of their cell. */
    public Row takeList() {
        byte[] cell = RowKeys.cellOf(nextKey());
        List<byte[]> segments = new ArrayList<>();
        while (peek() != null && RowKeys.startsWith(nextKey(), cell)) {
            segments.add(take().value());
        }
        return new Row(cell, Lists.join(segments));
    }
}
