package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;

/** Rows by key group in memory. A call can be made to fail; a write then stops halfway. */
final class MemoryDisk implements Disk {
    private final NavigableMap<Integer, NavigableMap<byte[], byte[]>> groups = new TreeMap<>();
    boolean failsOnce;
    boolean closed;
    int drops;

    NavigableMap<byte[], byte[]> rows(int group) {
        return groups.computeIfAbsent(group, g -> new TreeMap<>(RowKeys::compare));
    }

    private void check() throws IOException {
        if (closed) {
            throw new AssertionError("The disk is used after it was closed.");
        } else if (failsOnce) {
            failsOnce = false;
            throw new IOException("Corruption");
        }
    }

    @Override
    public byte[] get(int group, byte[] key) throws IOException {
        check();
        return rows(group).get(key);
    }

    @Override
    public Page page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly)
            throws IOException {
        check();
        return page(group, from, end, maxRows, maxBytes);
    }

    Page page(int group, byte[] from, byte[] end, int maxRows, int maxBytes) {
        List<Row> page = new ArrayList<>();
        for (Map.Entry<byte[], byte[]> entry : rows(group).subMap(from, end).entrySet()) {
            if (page.size() == maxRows || DiskTier.bytesOf(page) >= maxBytes) {
                return new Page(page, entry.getKey());
            }
            page.add(new Row(entry.getKey(), entry.getValue()));
        }
        return new Page(page, null);
    }

    @Override
    public void write(int group, List<Row> rows) throws IOException {
        apply(group, rows.subList(0, rows.size() / 2));
        check();
        apply(group, rows);
    }

    void apply(int group, List<Row> rows) {
        rows.forEach(row -> rows(group).compute(row.key(), (key, old) -> row.value()));
    }

    @Override
    public void drop(int first, int last) throws IOException {
        check();
        groups.subMap(first, true, last, true).clear();
        drops++;
    }

    @Override
    public void tend() {}

    @Override
    public long bytes() {
        return closed ? 0 : groups.values().stream().flatMap(rows -> rows.entrySet().stream())
                .mapToLong(row -> row.getKey().length + row.getValue().length).sum();
    }

    @Override
    public void interrupt() {}

    @Override
    public void close() {
        closed = true;
    }
}
