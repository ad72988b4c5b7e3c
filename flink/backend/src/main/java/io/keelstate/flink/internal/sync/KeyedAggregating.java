package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.state.Tables;
import java.util.Collection;
import javax.annotation.Nullable;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.runtime.state.internal.InternalAggregatingState;

final class KeyedAggregating<K, N, I, A, O> extends SingleValue<K, N, A> implements InternalAggregatingState<K, N, I, A, O> {
    private final AggregateFunction<I, A, O> function;

    KeyedAggregating(KeyedBackend<K> backend, Tables.Registered<N, A> state, AggregateFunction<I, A, O> function) {
        super(backend, state);
        this.function = function;
    }

    @Override
    @Nullable
    public O get() {
        A accumulator = getInternal();
        return accumulator == null ? null : function.getResult(accumulator);
    }

    @Override
    public void add(I value) {
        byte[] cell = cell();
        A old = read(cell);
        write(cell, function.add(value, old == null ? function.createAccumulator() : old));
    }

    @Override
    public void mergeNamespaces(N target, Collection<N> sources) throws Exception {
        merge(target, sources, function::merge);
    }
}
