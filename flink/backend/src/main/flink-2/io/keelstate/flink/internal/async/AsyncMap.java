package io.keelstate.flink.internal.async;

import io.keelstate.flink.internal.sync.KeyedMap;
import java.util.Map;
import java.util.function.Function;
import java.util.function.Supplier;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.state.v2.StateIterator;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.core.state.StateFutureUtils;
import org.apache.flink.runtime.state.internal.InternalMapState;
import org.apache.flink.runtime.state.v2.adaptor.MapStateAdaptor;

/** The asynchronous calls go through the synchronous ones, which {@link ExpiringMap} overrides. */
class AsyncMap<K, N, U, V> extends MapStateAdaptor<K, N, U, V> {
    private final KeyedMap<K, N, U, ?> stored;
    private final Calls calls;
    private final MapSerializer<U, V> maps;

    AsyncMap(InternalMapState<K, N, U, V> state, KeyedMap<K, N, U, ?> stored, Calls calls, MapSerializer<U, V> maps) {
        super(state);
        this.stored = stored;
        this.calls = calls;
        this.maps = maps;
    }

    @Override
    public StateFuture<V> asyncGet(U key) {
        return read(key, this::get);
    }

    @Override
    public StateFuture<Boolean> asyncContains(U key) {
        return read(key, this::contains);
    }

    private <T> StateFuture<T> read(U key, Function<U, T> reader) {
        return calls.order.call(() -> stored.rangeOf(key), key, maps.getKeySerializer()::copy,
                saved -> StateFutureUtils.completedFuture(reader.apply(saved)));
    }

    @Override
    public StateFuture<Void> asyncPut(U key, V value) {
        return calls.order.call(null, Tuple2.of(key, value), this::copy, saved -> {
            put(saved.f0, saved.f1);
            return StateFutureUtils.completedVoidFuture();
        });
    }

    private Tuple2<U, V> copy(Tuple2<U, V> entry) {
        return Tuple2.of(maps.getKeySerializer().copy(entry.f0),
                entry.f1 == null ? null : maps.getValueSerializer().copy(entry.f1));
    }

    @Override
    public StateFuture<Void> asyncPutAll(Map<U, V> map) {
        return calls.order.call(null, map, maps::copy, saved -> {
            putAll(saved);
            return StateFutureUtils.completedVoidFuture();
        });
    }

    @Override
    public StateFuture<Void> asyncRemove(U key) {
        return calls.order.call(null, key, maps.getKeySerializer()::copy, super::asyncRemove);
    }

    @Override
    public StateFuture<StateIterator<Map.Entry<U, V>>> asyncEntries() {
        return iterate(this::entries);
    }

    @Override
    public StateFuture<StateIterator<U>> asyncKeys() {
        return iterate(this::keys);
    }

    @Override
    public StateFuture<StateIterator<V>> asyncValues() {
        return iterate(this::values);
    }

    private <T> StateFuture<StateIterator<T>> iterate(Supplier<Iterable<T>> items) {
        return calls.order.call(calls.cell, () -> StateFutureUtils.completedFuture(calls.iterator(items.get())));
    }

    @Override
    public StateFuture<Boolean> asyncIsEmpty() {
        return calls.order.call(() -> stored.range(1), () -> StateFutureUtils.completedFuture(isEmpty()));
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
