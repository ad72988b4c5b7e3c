package io.keelstate.flink.internal.cluster;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Contents;
import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowSource;
import io.keelstate.flink.internal.cache.StoreException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.IntFunction;
import java.util.function.Supplier;

/** Reads a branch or a mark, and puts chunked values together. */
final class PartitionReader implements RowSource {
    /** A write may come between the reads of a head and of its chunks. */
    private static final int ATTEMPTS = 16;

    private final Connection connection;
    /** Gives null for a key group without a partition. */
    private final IntFunction<CompletableFuture<Contents>> partitions;
    /** Completes when the writes so far are stored. A head may be stored long before its last chunk. */
    private final Supplier<CompletableFuture<Void>> written;

    /** For contents that nobody writes. */
    PartitionReader(Connection connection, IntFunction<CompletableFuture<Contents>> partitions) {
        this(connection, partitions, () -> CompletableFuture.completedFuture(null));
    }

    PartitionReader(Connection connection, IntFunction<CompletableFuture<Contents>> partitions, Supplier<CompletableFuture<Void>> written) {
        this.written = written;
        this.connection = connection;
        this.partitions = partitions;
    }

    @Override
    public CompletableFuture<List<byte[]>> get(int group, List<byte[]> keys) {
        CompletableFuture<Contents> partition = partitions.apply(group);
        if (partition == null) {
            return CompletableFuture.completedFuture(Collections.nCopies(keys.size(), null));
        }
        return connection.explained("reading state", partition.thenCompose(contents -> get(contents, keys, ATTEMPTS)));
    }

    private CompletableFuture<List<byte[]>> get(Contents contents, List<byte[]> keys, int attempts) {
        return contents.get(keys).thenCompose(stored -> values(contents, keys, stored, attempts));
    }

    private CompletableFuture<List<byte[]>> values(Contents contents, List<byte[]> keys, List<byte[]> stored, int attempts) {
        List<byte[]> values = new ArrayList<>(stored.size());
        CompletableFuture<?> all = CompletableFuture.completedFuture(null);
        for (byte[] value : stored) {
            int index = values.size();
            values.add(Chunks.whole(value));
            if (Chunks.isHead(value)) {
                Row head = new Row(keys.get(index), value);
                all = all.thenCompose(done -> large(contents, head, attempts)).thenAccept(large -> values.set(index, large));
            }
        }
        return all.thenApply(done -> values);
    }

    private CompletableFuture<byte[]> large(Contents contents, Row head, int attempts) {
        return contents.get(Chunks.keys(head)).thenCompose(chunks -> {
            byte[] value = Chunks.join(head, chunks);
            if (value != null) {
                return CompletableFuture.completedFuture(value);
            } else if (attempts == 0) {
                throw new StoreException("A large value in Keelstate lacks some of its chunks. Restore an earlier checkpoint.");
            }
            return written.get().thenCompose(stored -> get(contents, List.of(head.key()), attempts - 1)).thenApply(values -> values.get(0));
        });
    }

    @Override
    public CompletableFuture<Page> page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly) {
        CompletableFuture<Contents> partition = partitions.apply(group);
        if (partition == null) {
            return CompletableFuture.completedFuture(new Page(List.of(), null));
        }
        return connection.explained("reading state", partition.thenCompose(contents -> contents.page(from, end, maxRows, maxBytes, keysOnly)
                .thenCompose(page -> keysOnly ? CompletableFuture.completedFuture(page) : decode(contents, page, maxBytes))));
    }

    /** Heads are small, so the page is cut again by the size of their values. */
    private CompletableFuture<Page> decode(Contents contents, Page page, int maxBytes) {
        List<byte[]> keys = new ArrayList<>(page.rows().size());
        List<byte[]> stored = new ArrayList<>(page.rows().size());
        long bytes = 0;
        for (Row row : page.rows()) {
            bytes += Chunks.length(requireNonNull(row.value()));
            if (bytes > maxBytes && !keys.isEmpty()) {
                break;
            }
            keys.add(row.key());
            stored.add(row.value());
        }
        byte[] next = keys.size() < page.rows().size() ? page.rows().get(keys.size()).key() : page.next();
        return values(contents, keys, stored, ATTEMPTS).thenApply(values -> {
            List<Row> rows = new ArrayList<>(keys.size());
            for (int i = 0; i < keys.size(); i++) {
                if (values.get(i) != null) {
                    rows.add(new Row(keys.get(i), values.get(i)));
                }
            }
            return new Page(rows, next);
        });
    }
}
