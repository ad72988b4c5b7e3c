package io.keelstate.flink.reader;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.snapshot.StoredRows;
import io.keelstate.flink.internal.state.Codec;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Schema;
import io.keelstate.flink.internal.state.Table;
import java.io.IOException;
import java.util.LinkedHashMap;
import java.util.Map;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.runtime.state.RegisteredKeyValueStateBackendMetaInfo;
import org.apache.flink.runtime.state.ttl.TtlValue;

/** Decodes the rows of a state with the serializers that wrote them. */
final class StoredState {
    final Table table;
    final TypeSerializer<Object> namespaces;
    private final Codec<?> values;
    @Nullable
    private final Codec<?> userKeys;

    StoredState(Schema schema, ClassLoader classLoader) throws IOException {
        table = new Table(schema.name(), schema.kind());
        RegisteredKeyValueStateBackendMetaInfo<Object, ?> meta = new RegisteredKeyValueStateBackendMetaInfo<>(schema.read(classLoader));
        namespaces = meta.getNamespaceSerializer();
        TypeSerializer<?> whole = meta.getStateSerializer();
        values = new Codec<>(schema.kind().elementsOf(whole));
        userKeys = schema.kind() == Kind.MAP ? new Codec<>(((MapSerializer<?, ?>) whole).getKeySerializer()) : null;
    }

    /** Takes the rows of the next cell, and returns its value, list or map. */
    @Nullable
    Object take(StoredRows rows) {
        if (table.kind() == Kind.VALUE) {
            return withoutTtl(values.read(rows.take().value(), 0));
        } else if (table.kind() == Kind.LIST) {
            return requireNonNull(values.readList(rows.takeList().value())).stream()
                    .map(StoredState::withoutTtl).toList();
        }
        byte[] cell = RowKeys.cellOf(rows.nextKey());
        Map<Object, Object> map = new LinkedHashMap<>();
        while (rows.peek() != null && RowKeys.startsWith(rows.nextKey(), cell)) {
            Row entry = rows.take();
            map.put(requireNonNull(userKeys).read(entry.key(), cell.length),
                    withoutTtl(values.readMapValue(entry.value())));
        }
        return map;
    }

    @Nullable
    private static Object withoutTtl(@Nullable Object stored) {
        return stored instanceof TtlValue<?> timed ? timed.getUserValue() : stored;
    }
}
