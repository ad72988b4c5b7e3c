package io.keelstate.flink.internal.async;

import java.util.Collection;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.runtime.state.internal.InternalReducingState;
import org.apache.flink.runtime.state.v2.adaptor.ReducingStateAdaptor;

final class AsyncReducing<K, N, V> extends ReducingStateAdaptor<K, N, V> {
    private final Calls calls;
    private final TypeSerializer<V> values;

    AsyncReducing(InternalReducingState<K, N, V> state, Calls calls, TypeSerializer<V> values) {
        super(state);
        this.calls = calls;
        this.values = values;
    }

    @Override
    public StateFuture<V> asyncGet() {
        return calls.order.call(calls.cell, super::asyncGet);
    }

    @Override
    public StateFuture<Void> asyncAdd(V value) {
        return calls.order.call(calls.cell, value, values::copy, super::asyncAdd);
    }

    @Override
    public StateFuture<Void> asyncMergeNamespaces(N target, Collection<N> sources) {
        return calls.order.answer(super.asyncMergeNamespaces(target, sources));
    }

    @Override
    public StateFuture<Void> asyncClear() {
        return calls.order.call(null, super::asyncClear);
    }

    @Override
    public void setCurrentNamespace(N namespace) {
        calls.beforeNamespaceChanges();
        super.setCurrentNamespace(namespace);
    }
}
