package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.state.Codec;
import io.keelstate.flink.internal.state.Tables;
import java.util.Collection;
import javax.annotation.Nullable;
import org.apache.flink.api.common.functions.ReduceFunction;
import org.apache.flink.api.common.typeutils.TypeSerializer;

/** A state with one value per key and namespace. */
abstract class SingleValue<K, N, V> extends KeyedState<K, N, V> {
    private final Codec<V> codec;

    SingleValue(KeyedBackend<K> backend, Tables.Registered<N, V> state) {
        super(backend, state);
        codec = new Codec<>(state.values());
    }

    @Nullable
    final V read(byte[] cell) {
        return codec.read(cache.run(Op.get(group(), cell)), 0);
    }

    /** Null clears. */
    final void write(byte[] cell, @Nullable V value) {
        cache.run(Op.put(group(), cell, codec.write(value)));
    }

    @Nullable
    public final V getInternal() {
        return read(cell());
    }

    public final void updateInternal(@Nullable V value) {
        write(cell(), value);
    }

    @Override
    public final void clear() {
        write(cell(), null);
    }

    /**
     * Merges the sources from left to right, then the target's own value. The order, and which namespace is current
     * afterwards, are those of Flink's RocksDB backend.
     */
    final void merge(N target, Collection<N> sources, ReduceFunction<V> merger) throws Exception {
        if (sources == null) {
            return;
        }
        catchUp();
        V merged = null;
        for (N source : sources) {
            if (source == null) {
                continue;
            }
            setCurrentNamespace(source);
            V value = getInternal();
            if (value != null) {
                clear();
                merged = merged == null ? value : merger.reduce(merged, value);
            }
        }
        if (merged != null) {
            setCurrentNamespace(target);
            V own = getInternal();
            updateInternal(own == null ? merged : merger.reduce(merged, own));
        }
    }

    @Override
    @Nullable
    final byte[] serialized(int group, byte[] cell, TypeSerializer<V> values) {
        return cache.run(Op.get(group, cell));
    }
}
