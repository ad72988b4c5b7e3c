package io.keelstate.flink.internal.cluster;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cache.RowSource;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import javax.annotation.Nullable;

/**
 * Stores keys of any length, in their order, in a cluster that limits their length. A long key is cut behind its head.
 * A stub stays in the head's place, and the rest goes to an area of that head, where it is cut again if need be.
 *
 * <p>Each key has stubs of its own, so writes and deletions need no read. See docs/formats/flink-state.md.
 */
record LongKeys(RowSource stored) implements RowSource {
    /** The longest key that is stored as it is. The cluster allows eight bytes more, which tell stubs apart. */
    static final int HEAD_BYTES = (32 << 10) - Long.BYTES;

    private static final byte[] AREAS = {(byte) 0xFE};
    private static final int AREA_BYTES = AREAS.length + 32;
    private static final byte[] NOTHING = {};

    static boolean isLong(byte[] key) {
        return key.length > HEAD_BYTES;
    }

    /** Passes on the stored rows of a change. */
    static void encode(Row row, Consumer<Row> out) {
        if (!isLong(row.key())) {
            out.accept(row);
            return;
        }
        byte[] hash = RowKeys.sha256(row.key());
        byte[] key = row.key();
        for (; isLong(key); key = inArea(key)) {
            out.accept(new Row(RowKeys.concat(head(key), hash, Long.BYTES), row.value() == null ? null : NOTHING));
        }
        out.accept(new Row(key, row.value()));
    }

    /** Whether a key group has a long key. */
    static CompletableFuture<Boolean> anyIn(RowSource source, int group) {
        return anyFrom(source, group, AREAS);
    }

    private static CompletableFuture<Boolean> anyFrom(RowSource source, int group, byte[] from) {
        return source.page(group, from, RowKeys.prefixEnd(AREAS), 1, 1, true).thenCompose(page ->
                page.rows().isEmpty() && page.next() != null ? anyFrom(source, group, page.next())
                        : CompletableFuture.completedFuture(!page.rows().isEmpty()));
    }

    private static byte[] head(byte[] key) {
        return Arrays.copyOf(key, HEAD_BYTES);
    }

    private static byte[] inArea(byte[] key) {
        return ByteBuffer.allocate(AREA_BYTES + key.length - HEAD_BYTES).put(AREAS).put(RowKeys.sha256(head(key)))
                .put(key, HEAD_BYTES, key.length - HEAD_BYTES).array();
    }

    private static byte[] outOfArea(byte[] head, byte[] key) {
        return ByteBuffer.allocate(HEAD_BYTES + key.length - AREA_BYTES).put(head)
                .put(key, AREA_BYTES, key.length - AREA_BYTES).array();
    }

    private static byte[] keyOfValue(byte[] key) {
        byte[] rest = key;
        while (isLong(rest)) {
            rest = inArea(rest);
        }
        return rest;
    }

    @Override
    public CompletableFuture<List<byte[]>> get(int group, List<byte[]> keys) {
        return stored.get(group, keys.stream().map(LongKeys::keyOfValue).toList());
    }

    @Override
    public CompletableFuture<Page> page(int group, byte[] from, byte[] end, int maxRows, int maxBytes,
            boolean keysOnly) {
        if (isLong(from)) {
            byte[] head = head(from);
            byte[] start = inArea(from);
            byte[] stop = isLong(end) && RowKeys.startsWith(end, head) ? inArea(end)
                    : RowKeys.prefixEnd(Arrays.copyOf(start, AREA_BYTES));
            return page(group, start, stop, maxRows, maxBytes, keysOnly).thenApply(area -> new Page(
                    area.rows().stream().map(row -> new Row(outOfArea(head, row.key()), row.value())).toList(),
                    below(end, area.next() == null ? RowKeys.prefixEnd(head) : outOfArea(head, area.next()))));
        }
        return stored.page(group, from, isLong(end) ? RowKeys.prefixEnd(head(end)) : end, maxRows, maxBytes, keysOnly)
                .thenApply(page -> upToFirstStub(page, end));
    }

    /** The next page then starts with the first long key of that stub's head. */
    private static Page upToFirstStub(Page page, byte[] end) {
        int count = 0;
        while (count < page.rows().size() && !isLong(page.rows().get(count).key())) {
            count++;
        }
        byte[] next = count < page.rows().size() ? page.rows().get(count).key() : page.next();
        return next == null || !isLong(next) ? page
                : new Page(page.rows().subList(0, count), below(end, RowKeys.after(head(next))));
    }

    @Nullable
    private static byte[] below(byte[] end, byte[] next) {
        return RowKeys.compare(next, end) < 0 ? next : null;
    }
}
