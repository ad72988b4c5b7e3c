package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.state.Tables;
import java.util.Collection;
import javax.annotation.Nullable;
import org.apache.flink.api.common.functions.ReduceFunction;
import org.apache.flink.runtime.state.internal.InternalReducingState;

final class KeyedReducing<K, N, V> extends SingleValue<K, N, V> implements InternalReducingState<K, N, V> {
    private final ReduceFunction<V> function;

    KeyedReducing(KeyedBackend<K> backend, Tables.Registered<N, V> state, ReduceFunction<V> function) {
        super(backend, state);
        this.function = function;
    }

    @Override
    @Nullable
    public V get() {
        return getInternal();
    }

    @Override
    public void add(V value) throws Exception {
        byte[] cell = cell();
        V old = read(cell);
        write(cell, old == null ? value : function.reduce(old, value));
    }

    @Override
    public void mergeNamespaces(N target, Collection<N> sources) throws Exception {
        merge(target, sources, function);
    }
}
