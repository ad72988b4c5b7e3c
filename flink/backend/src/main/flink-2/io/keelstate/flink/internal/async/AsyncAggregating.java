package io.keelstate.flink.internal.async;

import java.util.Collection;
import javax.annotation.Nullable;
import org.apache.flink.api.common.serialization.SerializerConfig;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.java.typeutils.TypeExtractor;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.PipelineOptions;
import org.apache.flink.runtime.state.internal.InternalAggregatingState;
import org.apache.flink.runtime.state.v2.adaptor.AggregatingStateAdaptor;

final class AsyncAggregating<K, N, I, A, O> extends AggregatingStateAdaptor<K, N, I, A, O> {
    private final Calls calls;
    private final SerializerConfig config;
    /** The state has no serializer for its input, so this one is derived from the class of the last input. */
    @Nullable
    private TypeSerializer<I> inputs;
    @Nullable
    private Class<?> inputClass;

    AsyncAggregating(InternalAggregatingState<K, N, I, A, O> state, Calls calls, SerializerConfig config) {
        super(state);
        this.calls = calls;
        this.config = config;
    }

    @Override
    public StateFuture<O> asyncGet() {
        return calls.order.call(calls.cell, super::asyncGet);
    }

    @Override
    public StateFuture<Void> asyncAdd(I value) {
        return calls.order.call(calls.cell, value, this::copy, super::asyncAdd);
    }

    /** If it throws, the call waits for its miss and needs no copy. */
    private I copy(I value) {
        if (value.getClass() != inputClass) {
            inputClass = value.getClass();
            inputs = null;
            // An input is never stored, so it need not survive Kryo, which drops transient fields.
            SerializerConfig exact = config.copy();
            exact.configure(new Configuration().set(PipelineOptions.GENERIC_TYPES, false), inputClass.getClassLoader());
            inputs = TypeExtractor.getForObject(value).createSerializer(exact);
        }
        if (inputs == null) {
            throw new UnsupportedOperationException("Flink has no exact serializer for " + inputClass + ".");
        }
        return inputs.copy(value);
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
