package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.state.Tables;
import javax.annotation.Nullable;
import org.apache.flink.runtime.state.internal.InternalValueState;

final class KeyedValue<K, N, V> extends SingleValue<K, N, V> implements InternalValueState<K, N, V> {
    private final V defaultValue;

    KeyedValue(KeyedBackend<K> backend, Tables.Registered<N, V> state, V defaultValue) {
        super(backend, state);
        this.defaultValue = defaultValue;
    }

    @Override
    @Nullable
    public V value() {
        V value = getInternal();
        return value != null || defaultValue == null ? value : getValueSerializer().copy(defaultValue);
    }

    @Override
    public void update(V value) {
        updateInternal(value);
    }
}
