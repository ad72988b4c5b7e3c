package io.keelstate.flink.differential;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.v2.AggregatingStateDescriptor;
import org.apache.flink.api.common.state.v2.ListStateDescriptor;
import org.apache.flink.api.common.state.v2.MapStateDescriptor;
import org.apache.flink.api.common.state.v2.ReducingStateDescriptor;
import org.apache.flink.api.common.state.v2.StateDescriptor;
import org.apache.flink.api.common.state.v2.ValueStateDescriptor;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.LongSerializer;
import org.apache.flink.api.common.typeutils.base.StringSerializer;
import org.apache.flink.api.common.typeutils.base.array.LongPrimitiveArraySerializer;
import org.apache.flink.runtime.asyncprocessing.operators.AbstractAsyncStateStreamOperator;
import org.apache.flink.runtime.state.KeyedStateBackend;
import org.apache.flink.runtime.state.VoidNamespace;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.runtime.state.v2.StateDescriptorUtils;
import org.apache.flink.runtime.state.v2.adaptor.AggregatingStateAdaptor;
import org.apache.flink.runtime.state.v2.adaptor.ListStateAdaptor;
import org.apache.flink.runtime.state.v2.adaptor.MapStateAdaptor;
import org.apache.flink.runtime.state.v2.adaptor.ReducingStateAdaptor;
import org.apache.flink.runtime.state.v2.adaptor.ValueStateAdaptor;
import org.apache.flink.runtime.state.v2.internal.InternalAggregatingState;
import org.apache.flink.runtime.state.v2.internal.InternalListState;
import org.apache.flink.runtime.state.v2.internal.InternalMapState;
import org.apache.flink.runtime.state.v2.internal.InternalReducingState;
import org.apache.flink.runtime.state.v2.internal.InternalValueState;

/** One state of each kind. The synchronous API gets Flink's adaptors, so that the same programs run on both. */
record States(InternalValueState<String, Long, long[]> value, InternalListState<String, Long, long[]> list,
        InternalMapState<String, Long, String, long[]> map, InternalReducingState<String, Long, long[]> reducing,
        InternalAggregatingState<String, Long, long[], long[], long[]> aggregating) {
    /** Plain states, states with namespaces, and states with a TTL that reading refreshes. */
    static final int SETS = 3;
    static final int WITH_NAMESPACES = 1;
    static final int WITH_TTL = 2;
    static final int TTL_MS = 100;

    /** Creates a state with one of the two APIs. */
    interface Factory {
        Object create(Object namespace, TypeSerializer<?> namespaces, StateDescriptor<?> descriptor) throws Exception;
    }

    /** It depends on the order of its arguments. */
    private static long[] mix(long[] a, long[] b) {
        return new long[] {31 * a[0] + b[0]};
    }

    private static final class Mix implements AggregateFunction<long[], long[], long[]> {
        private static final long serialVersionUID = 1L;

        @Override
        public long[] createAccumulator() {
            return new long[] {7};
        }

        @Override
        public long[] add(long[] value, long[] sum) {
            return mix(sum, value);
        }

        @Override
        public long[] getResult(long[] sum) {
            return sum;
        }

        @Override
        public long[] merge(long[] a, long[] b) {
            return mix(a, b);
        }
    }

    static States create(int set, Factory factory) throws Exception {
        TypeSerializer<long[]> values = LongPrimitiveArraySerializer.INSTANCE;
        List<Object> made = new ArrayList<>();
        for (StateDescriptor<long[]> descriptor : List.of(new ValueStateDescriptor<>("value" + set, values),
                new ListStateDescriptor<>("list" + set, values),
                new MapStateDescriptor<>("map" + set, StringSerializer.INSTANCE, values),
                new ReducingStateDescriptor<>("reducing" + set, States::mix, values),
                new AggregatingStateDescriptor<>("aggregating" + set, new Mix(), values))) {
            if (set == WITH_TTL) { // when a cleanup happens differs, and isEmpty shows it
                descriptor.enableTimeToLive(StateTtlConfig.newBuilder(Duration.ofMillis(TTL_MS))
                        .updateTtlOnReadAndWrite().disableCleanupInBackground().build());
            }
            made.add(set == WITH_NAMESPACES ? factory.create(0L, LongSerializer.INSTANCE, descriptor)
                    : factory.create(VoidNamespace.INSTANCE, VoidNamespaceSerializer.INSTANCE, descriptor));
        }
        return new States(cast(made.get(0)), cast(made.get(1)), cast(made.get(2)), cast(made.get(3)),
                cast(made.get(4)));
    }

    @SuppressWarnings("unchecked")
    static <T> T cast(Object state) {
        return (T) state;
    }

    static Factory asynchronous(AbstractAsyncStateStreamOperator<?> operator) {
        return (namespace, namespaces, descriptor) ->
                operator.getOrCreateKeyedState(namespace, cast(namespaces), descriptor);
    }

    static Factory synchronous(KeyedStateBackend<String> backend) {
        return (namespace, namespaces, descriptor) -> {
            org.apache.flink.api.common.state.StateDescriptor<?, ?> old =
                    StateDescriptorUtils.transformFromV2ToV1(descriptor);
            if (descriptor.getTtlConfig().isEnabled()) {
                old.enableTimeToLive(descriptor.getTtlConfig());
            }
            Object state = backend.getPartitionedState(namespace, cast(namespaces), old);
            return switch (descriptor.getType()) {
                case VALUE -> new ValueStateAdaptor<>(cast(state));
                case LIST -> new ListStateAdaptor<>(cast(state));
                case MAP -> new MapStateAdaptor<>(cast(state));
                case REDUCING -> new ReducingStateAdaptor<>(cast(state));
                case AGGREGATING -> new AggregatingStateAdaptor<>(cast(state));
            };
        };
    }

    void setNamespace(long namespace) {
        List.of(value, list, map, reducing, aggregating).forEach(state -> state.setCurrentNamespace(namespace));
    }
}
