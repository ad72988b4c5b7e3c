package io.keelstate.flink.internal.sync;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.cache.Range;
import io.keelstate.flink.internal.state.Cells;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Table;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.queryablestate.client.state.serialization.KvStateSerializer;
import org.apache.flink.runtime.state.internal.InternalKvState;

/** What the five kinds of state share. */
public abstract class KeyedState<K, N, V> implements InternalKvState<K, N, V> {
    final Cache cache;
    final Table table;
    private final KeyedBackend<K> backend;
    private final Tables.Registered<N, V> state;
    @Nullable
    private N namespace;

    KeyedState(KeyedBackend<K> backend, Tables.Registered<N, V> state) {
        this.backend = backend;
        this.state = state;
        cache = backend.store.cache();
        table = state.table();
    }

    /** With State V2, the record's earlier calls may still be queued. Every read and write of the task comes here. */
    final void catchUp() {
        backend.beforeAccess.run();
    }

    final int group() {
        catchUp();
        return backend.cells.group();
    }

    final byte[] cell() {
        catchUp();
        return cell(namespace);
    }

    /** For a key that an iterator has kept. */
    @Nullable
    final <T> T run(Op<T> op) {
        catchUp();
        return cache.run(op);
    }

    @Nullable
    public final N namespace() {
        return namespace;
    }

    /** The value, or the first rows of the list or map, of the current key and namespace. */
    public final Range range(int rows) {
        return table.kind() == Kind.VALUE ? Range.ofKey(backend.cells.group(), cell(namespace))
                : Range.ofCell(backend.cells.group(), cell(namespace), rows);
    }

    final byte[] cell(@Nullable N in) {
        return backend.cells.cell(table, in, requireNonNull(state.namespaces()));
    }

    @Override
    public final TypeSerializer<K> getKeySerializer() {
        return backend.getKeySerializer();
    }

    @Override
    public final TypeSerializer<N> getNamespaceSerializer() {
        return requireNonNull(state.namespaces());
    }

    @Override
    public final TypeSerializer<V> getValueSerializer() {
        return state.values();
    }

    @Override
    public final void setCurrentNamespace(@Nullable N current) {
        namespace = current;
    }

    /** Queryable state calls it on threads of its own. */
    @Override
    @Nullable
    public final byte[] getSerializedValue(byte[] keyAndNamespace, TypeSerializer<K> keys, TypeSerializer<N> namespaces,
            TypeSerializer<V> values) throws IOException {
        Tuple2<K, N> asked = KvStateSerializer.deserializeKeyAndNamespace(keyAndNamespace, keys, namespaces);
        Cells<K> cells = new Cells<>(keys, backend.getNumberOfKeyGroups());
        cells.select(asked.f0);
        return backend.getKeyGroupRange().contains(cells.group()) ? serialized(cells.group(), cells.cell(table, asked.f1, namespaces), values) : null;
    }

    @Nullable
    abstract byte[] serialized(int group, byte[] cell, TypeSerializer<V> values) throws IOException;

    /** Null turns Flink's incremental TTL cleanup off. The backend sweeps by itself. */
    @Override
    @Nullable
    public final StateIncrementalVisitor<K, N, V> getStateIncrementalVisitor(int records) {
        return null;
    }
}
