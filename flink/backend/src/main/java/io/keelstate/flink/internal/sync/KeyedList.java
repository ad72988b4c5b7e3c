package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.state.Codec;
import io.keelstate.flink.internal.state.Tables;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.ListSerializer;
import org.apache.flink.runtime.state.internal.InternalListState;

final class KeyedList<K, N, E> extends KeyedState<K, N, List<E>> implements InternalListState<K, N, E> {
    private final Codec<E> codec;

    KeyedList(KeyedBackend<K> backend, Tables.Registered<N, List<E>> state) {
        super(backend, state);
        codec = new Codec<>(((ListSerializer<E>) state.values()).getElementSerializer());
    }

    @Override
    @Nullable
    public Iterable<E> get() {
        return getInternal();
    }

    @Override
    @Nullable
    public List<E> getInternal() {
        return codec.readList(cache.run(Op.readList(group(), cell())));
    }

    @Override
    public void add(E element) {
        addAll(Collections.singletonList(element));
    }

    @Override
    public void addAll(List<E> elements) {
        cache.run(Op.append(group(), cell(), codec.writeList(elements)));
    }

    @Override
    public void update(List<E> elements) {
        cache.run(Op.replaceList(group(), cell(), codec.writeList(elements)));
    }

    @Override
    public void updateInternal(List<E> elements) {
        update(elements);
    }

    @Override
    public void clear() {
        cache.run(Op.clear(group(), cell()));
    }

    /** As on RocksDB, the last source becomes the current namespace. */
    @Override
    public void mergeNamespaces(N target, Collection<N> sources) {
        if (sources != null && !sources.isEmpty()) {
            List<N> named = sources.stream().filter(Objects::nonNull).toList();
            cache.run(Op.mergeLists(group(), cell(target), named.stream().map(this::cell).toList()));
            setCurrentNamespace(named.isEmpty() ? target : named.get(named.size() - 1));
        }
    }

    @Override
    @Nullable
    byte[] serialized(int group, byte[] cell, TypeSerializer<List<E>> values) {
        return cache.run(Op.readList(group, cell));
    }
}
