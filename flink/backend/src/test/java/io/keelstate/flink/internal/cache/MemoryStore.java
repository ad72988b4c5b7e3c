package io.keelstate.flink.internal.cache;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Queue;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;

/** A store in memory. A read shows the instant of its call. Reads and writes can be held back, so that they overtake each other. */
public final class MemoryStore implements RowStore {
    private final Map<Integer, NavigableMap<byte[], byte[]>> groups = new HashMap<>();
    final List<Runnable> heldReads = new ArrayList<>();
    final Queue<Runnable> heldWrites = new ArrayDeque<>();
    /** It poses as a disk tier that has every row. */
    boolean near;
    boolean holdReads;
    boolean holdWrites;
    int reads;
    int mostBytesAsked;
    int rowsRead;
    int rowsWritten;
    RuntimeException refusal;

    NavigableMap<byte[], byte[]> rows(int group) {
        return groups.computeIfAbsent(group, g -> new TreeMap<>(RowKeys::compare));
    }

    @Override
    public boolean isUnused(int group) {
        return rows(group).isEmpty();
    }

    @Override
    public boolean keepsCopy() {
        return near;
    }

    @Override
    public boolean isNear(int group, byte[] from, byte[] end) {
        return near;
    }

    private <T> CompletableFuture<T> answer(T value) {
        reads++;
        CompletableFuture<T> future = new CompletableFuture<>();
        if (holdReads) {
            heldReads.add(() -> future.complete(value));
        } else {
            future.complete(value);
        }
        return future;
    }

    @Override
    public CompletableFuture<List<byte[]>> get(int group, List<byte[]> keys) {
        rowsRead += keys.size();
        return answer(keys.stream().map(rows(group)::get).toList());
    }

    @Override
    public CompletableFuture<Page> page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly) {
        mostBytesAsked = Math.max(mostBytesAsked, maxBytes);
        List<Row> page = new ArrayList<>();
        int bytes = 0;
        for (Map.Entry<byte[], byte[]> row : rows(group).subMap(from, end).entrySet()) {
            bytes += row.getKey().length + (keysOnly ? 0 : row.getValue().length);
            if (page.size() == maxRows || bytes > maxBytes && !page.isEmpty()) {
                return answer(new Page(page, row.getKey()));
            }
            rowsRead++;
            page.add(new Row(row.getKey(), keysOnly ? null : row.getValue()));
        }
        return answer(new Page(page, null));
    }

    @Override
    public CompletableFuture<Void> write(Map<Integer, List<Row>> changes) {
        if (refusal != null) {
            return CompletableFuture.failedFuture(refusal);
        }
        CompletableFuture<Void> done = new CompletableFuture<>();
        heldWrites.add(() -> {
            changes.forEach((group, rows) -> rows.forEach(row -> rows(group).compute(row.key(), (key, old) -> row.value())));
            changes.values().forEach(rows -> rowsWritten += rows.size());
            done.complete(null);
        });
        while (!holdWrites && !heldWrites.isEmpty()) {
            heldWrites.remove().run();
        }
        return done;
    }
}
