package io.keelstate.flink.internal.state;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.Lists;
import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.function.LongPredicate;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.VoidSerializer;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.runtime.state.StateSnapshotTransformer;
import org.apache.flink.runtime.state.StateSnapshotTransformer.StateSnapshotTransformFactory;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;

/** Changes or drops the elements in rows: a value, each element of a list, or a map entry's value. One thread uses it. */
public final class RowRewriter {
    private static final int PAGE_ROWS = 512;

    /** Returns null to drop the element. */
    interface Change {
        @Nullable
        byte[] apply(byte[] element) throws IOException;
    }

    private final Kind kind;
    /** Finds the ends of a list's elements. */
    private final TypeSerializer<?> elements;
    private final Change change;

    private RowRewriter(Kind kind, TypeSerializer<?> state, Change change) {
        this.kind = kind;
        this.elements = kind.elementsOf(state);
        this.change = change;
    }

    static RowRewriter migrating(Kind kind, TypeSerializer<?> from, TypeSerializer<?> to, TtlTimeProvider clock) {
        return new RowRewriter(kind, from, Migration.of(kind.elementsOf(from), kind.elementsOf(to), clock));
    }

    /** An element of a state with a TTL starts with the time of its last access. */
    static RowRewriter expiring(Kind kind, TypeSerializer<?> state, LongPredicate expired) {
        return new RowRewriter(kind, state, element -> expired.test(ByteBuffer.wrap(element).getLong()) ? null : element);
    }

    @Nullable
    static RowRewriter transforming(Kind kind, TypeSerializer<?> state, StateSnapshotTransformFactory<?> factory) {
        StateSnapshotTransformer<byte[]> transformer = factory.createForSerializedState().orElse(null);
        return transformer == null ? null : new RowRewriter(kind, state, transformer::filterOrTransform);
    }

    /** For a state that is no obstacle as long as it is empty. */
    static RowRewriter refusing(String reason) {
        return new RowRewriter(Kind.VALUE, VoidSerializer.INSTANCE, element -> {
            throw new IOException(reason);
        });
    }

    /** Returns null if nothing is left of the row. */
    @Nullable
    public byte[] apply(byte[] value) throws IOException {
        if (kind == Kind.LIST) {
            return applyToList(value);
        } else if (kind != Kind.MAP) {
            return change.apply(value);
        } else if (value[0] != 0) { // a null
            return value;
        }
        byte[] next = change.apply(Arrays.copyOfRange(value, 1, value.length));
        return next == null ? null : RowKeys.concat(new byte[1], next, next.length);
    }

    @Nullable
    private byte[] applyToList(byte[] value) throws IOException {
        List<byte[]> kept = new ArrayList<>();
        DataInputDeserializer in = new DataInputDeserializer(value);
        while (in.available() > 0) {
            int start = in.getPosition();
            elements.deserialize(in);
            byte[] next = change.apply(Arrays.copyOfRange(value, start, in.getPosition()));
            if (next != null) {
                kept.add(next);
            }
            in.skipBytes(1);
        }
        return Lists.join(kept);
    }

    void rewrite(Cache cache, Table table, int group) throws IOException {
        for (byte[] from = table.prefix(); from != null; ) {
            from = rewritePage(cache, table, group, from);
        }
    }

    /** Returns where to go on, or null. A row that the task changes meanwhile is left alone. */
    @Nullable
    byte[] rewritePage(Cache cache, Table table, int group, byte[] from) throws IOException {
        Page page = cache.page(Op.page(group, from, RowKeys.prefixEnd(table.prefix()), PAGE_ROWS));
        for (Row row : page.rows()) {
            byte[] next = apply(requireNonNull(row.value()));
            if (!Arrays.equals(next, row.value())) {
                cache.run(Op.swap(group, row.key(), row.value(), next));
            }
        }
        return page.next();
    }
}
