package io.keelstate.flink.internal.async;

import java.util.Collection;
import java.util.List;
import java.util.Objects;
import javax.annotation.Nullable;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.state.v2.StateIterator;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.core.state.StateFutureUtils;
import org.apache.flink.runtime.state.internal.InternalListState;
import org.apache.flink.runtime.state.v2.adaptor.ListStateAdaptor;

final class AsyncList<K, N, V> extends ListStateAdaptor<K, N, V> {
    private final Calls calls;
    private final TypeSerializer<V> elements;

    AsyncList(InternalListState<K, N, V> state, Calls calls, TypeSerializer<V> elements) {
        super(state);
        this.calls = calls;
        this.elements = elements;
    }

    private V copy(V element) {
        return elements.copy(Objects.requireNonNull(element));
    }

    private List<V> copyAll(List<V> values) {
        return values.stream().map(this::copy).toList();
    }

    /** An empty list is null, also with a TTL. */
    @Override
    @Nullable
    public Iterable<V> get() {
        Iterable<V> all = super.get();
        return all == null || !all.iterator().hasNext() ? null : all;
    }

    @Override
    public StateFuture<StateIterator<V>> asyncGet() {
        return calls.order.call(calls.cell, () -> StateFutureUtils.completedFuture(calls.iterator(get())));
    }

    @Override
    public StateFuture<Void> asyncAdd(V value) {
        return calls.order.call(null, value, this::copy, super::asyncAdd);
    }

    @Override
    public StateFuture<Void> asyncAddAll(List<V> values) {
        return calls.order.call(null, values, this::copyAll, super::asyncAddAll);
    }

    @Override
    public StateFuture<Void> asyncUpdate(List<V> values) {
        return calls.order.call(calls.cell, values, this::copyAll, super::asyncUpdate);
    }

    @Override
    public StateFuture<Void> asyncMergeNamespaces(N target, Collection<N> sources) {
        return calls.order.answer(super.asyncMergeNamespaces(target, sources));
    }

    @Override
    public StateFuture<Void> asyncClear() {
        return calls.order.call(calls.cell, super::asyncClear);
    }

    @Override
    public void setCurrentNamespace(N namespace) {
        calls.beforeNamespaceChanges();
        super.setCurrentNamespace(namespace);
    }
}
