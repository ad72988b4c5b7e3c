package io.keelstate.client;

import com.google.protobuf.ByteString;
import io.keelstate.client.internal.Engine;
import io.keelstate.client.internal.Limits;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass.Answer;
import keelstate.v1.StateOuterClass.BranchQuery;
import keelstate.v1.StateOuterClass.MapEntry;
import keelstate.v1.StateOuterClass.Query;
import keelstate.v1.StateOuterClass.QueryKind;

/** Reads a branch or a mark. One that is gone fails with {@code not_found}. Leave the arrays alone until a read has completed. */
public final class Contents {
    private final Engine engine;
    private final Cell cell;
    private final BranchQuery target;
    private final boolean own;
    private final RowSize rowSize;

    Contents(Engine engine, Cell cell, BranchQuery target, boolean own, RowSize rowSize) {
        this.engine = engine;
        this.cell = cell;
        this.target = target;
        this.own = own;
        this.rowSize = rowSize;
    }

    /**
     * The same contents, for a long scan that nobody waits for. Its pages hold up no other read, and leave the nodes'
     * caches alone. A node that is asked for many of them makes them wait.
     */
    public Contents inBackground() {
        return new Contents(engine, cell, target.toBuilder().setBackground(true).build(), own, rowSize);
    }

    /** Returns one value per key, null if it is absent. Many keys or large values take several requests, each from its own instant. */
    public CompletableFuture<List<byte[]>> get(List<byte[]> keys) {
        return Values.deferring(() -> {
            List<ByteString> wanted = new ArrayList<>(Limits.present("keys", keys).size());
            keys.forEach(key -> wanted.add(Values.wrap("keys", key, Limits.KEY_BYTES)));
            CompletableFuture<List<byte[]>> result = new CompletableFuture<>();
            getRest(wanted, new ArrayList<>(wanted.size()), result);
            return result;
        });
    }

    /**
     * Returns rows from a key on, in byte order. A null {@code from} is the beginning, and {@code end} is exclusive or null.
     * The limits are upper bounds, except that the first row may exceed {@code maxBytes}. With {@code keysOnly} the values are null.
     */
    public CompletableFuture<Page> page(@Nullable byte[] from, @Nullable byte[] end, int maxRows, int maxBytes,
            boolean keysOnly) {
        return Values.deferring(() -> {
            if (maxRows < 1 || maxBytes < 1) {
                throw Limits.invalid(maxRows < 1 ? "maxRows" : "maxBytes", "it is " + Math.min(maxRows, maxBytes) + "; use at least 1");
            }
            BranchQuery.Builder range = target.toBuilder();
            if (from != null) {
                range.setStart(Values.wrap("from", from, Limits.KEY_BYTES + 1));
            }
            if (end != null) {
                range.setEnd(Values.wrap("end", end, Limits.KEY_BYTES + 1));
            }
            Query query = cell.query(QueryKind.QUERY_KIND_BRANCH_RANGE).setBranch(range).setKeysOnly(keysOnly)
                    .setLimit(Math.min(maxRows, Limits.PAGE_ITEMS)).setPageBytes(Math.min(maxBytes, Limits.PAGE_BYTES)).build();
            return engine.read(query, cell.hash(), own).thenApply(answer -> page(answer, keysOnly));
        });
    }

    private static Page page(Answer answer, boolean keysOnly) {
        List<Row> rows = new ArrayList<>(answer.getEntriesCount());
        for (MapEntry entry : answer.getEntriesList()) {
            rows.add(new Row(entry.getUserKey().toByteArray(), keysOnly ? null : entry.getValue().toByteArray()));
        }
        return new Page(rows, answer.getNext().isEmpty() ? null : answer.getNext().toByteArray());
    }

    private void getRest(List<ByteString> keys, List<byte[]> values, CompletableFuture<List<byte[]>> result) {
        if (values.size() == keys.size() || result.isDone()) {
            result.complete(values);
            return;
        }
        BranchQuery.Builder some = target.toBuilder();
        long keyBytes = 0;
        for (int i = values.size(); i < keys.size() && some.getKeysCount() < Limits.PAGE_ITEMS && keyBytes < Limits.CUT_BYTES / 4; i++) {
            some.addKeys(keys.get(i));
            keyBytes += keys.get(i).size();
        }
        int asked = some.getKeysCount();
        Query query = cell.query(QueryKind.QUERY_KIND_BRANCH_GET).setBranch(some).setPageBytes(rowSize.pageBytes(asked, keyBytes)).build();
        engine.read(query, cell.hash(), own).thenAccept(answer -> {
            collect(answer, asked, values);
            getRest(keys, values, result);
        }).exceptionally(thrown -> {
            result.completeExceptionally(thrown.getCause());
            return null;
        });
    }

    private void collect(Answer answer, int asked, List<byte[]> values) {
        int count = answer.getEntriesCount();
        if (count == 0 || count > asked) {
            throw new KeelException("internal", "", Outcome.NOT_APPLIED, "the node answered " + count + " of " + asked + " keys");
        }
        long bytes = 0;
        for (MapEntry entry : answer.getEntriesList()) {
            values.add(entry.getNull() ? null : entry.getValue().toByteArray());
            bytes += entry.getValue().size();
        }
        rowSize.saw(count, bytes);
    }
}
