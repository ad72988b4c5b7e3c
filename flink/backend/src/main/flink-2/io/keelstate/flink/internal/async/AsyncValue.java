package io.keelstate.flink.internal.async;

import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.runtime.state.internal.InternalValueState;
import org.apache.flink.runtime.state.v2.adaptor.ValueStateAdaptor;

final class AsyncValue<K, N, V> extends ValueStateAdaptor<K, N, V> {
    private final Calls calls;
    private final TypeSerializer<V> values;

    AsyncValue(InternalValueState<K, N, V> state, Calls calls, TypeSerializer<V> values) {
        super(state);
        this.calls = calls;
        this.values = values;
    }

    @Override
    public StateFuture<V> asyncValue() {
        return calls.order.call(calls.cell, super::asyncValue);
    }

    @Override
    public StateFuture<Void> asyncUpdate(V value) {
        return calls.order.call(null, value, given -> given == null ? null : values.copy(given), super::asyncUpdate);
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
