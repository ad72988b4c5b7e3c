package io.keelstate.flink.internal.state;

import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.runtime.state.CompositeKeySerializationUtils;
import org.apache.flink.runtime.state.KeyGroupRangeAssignment;
import org.apache.flink.runtime.state.SerializedCompositeKeyBuilder;
import org.apache.flink.util.FlinkRuntimeException;

/** Turns the selected key and a namespace into a cell, and back. One thread uses it. */
public final class Cells<K> {
    private final TypeSerializer<K> keys;
    private final int maxParallelism;
    private final int groupBytes;
    private final SerializedCompositeKeyBuilder<K> builder;
    private final DataInputDeserializer in = new DataInputDeserializer();
    private int group = -1;

    public Cells(TypeSerializer<K> keys, int maxParallelism) {
        this.keys = keys;
        this.maxParallelism = maxParallelism;
        groupBytes = CompositeKeySerializationUtils.computeRequiredBytesInKeyGroupPrefix(maxParallelism);
        builder = new SerializedCompositeKeyBuilder<>(keys, groupBytes, 32);
    }

    public void select(K key) {
        select(key, KeyGroupRangeAssignment.assignToKeyGroup(key, maxParallelism));
    }

    public void select(K key, int keyGroup) {
        builder.setKeyAndKeyGroup(key, keyGroup);
        group = keyGroup;
    }

    public int group() {
        return group;
    }

    /** The bytes of the key group at the start of a savepoint's keys. */
    public int groupBytes() {
        return groupBytes;
    }

    public <N> byte[] cell(Table table, @Nullable N namespace, TypeSerializer<N> namespaces) {
        if (group < 0) {
            throw new IllegalStateException("No key is set. Keyed state can be used only while a keyed record or timer is processed.");
        }
        byte[] composite = builder.buildCompositeKeyNamespace(namespace, namespaces);
        return table.key(composite, groupBytes, composite.length);
    }

    /** The key and namespace of a row. */
    public <N> Tuple2<K, N> parse(byte[] rowKey, TypeSerializer<N> namespaces) {
        return parse(rowKey, RowKeys.cellStart(rowKey), namespaces);
    }

    /** Where the namespace ends in a savepoint's key. */
    public int cellEnd(byte[] composite, TypeSerializer<?> namespaces) {
        parse(composite, groupBytes, namespaces);
        return in.getPosition();
    }

    private <N> Tuple2<K, N> parse(byte[] bytes, int from, TypeSerializer<N> namespaces) {
        boolean ambiguous = CompositeKeySerializationUtils.isAmbiguousKeyPossible(keys, namespaces);
        in.setBuffer(bytes, from, bytes.length - from);
        try {
            return Tuple2.of(CompositeKeySerializationUtils.readKey(keys, in, ambiguous),
                    CompositeKeySerializationUtils.readNamespace(namespaces, in, ambiguous));
        } catch (IOException e) {
            throw new FlinkRuntimeException("Could not deserialize the key and namespace of a state entry.", e);
        }
    }
}
