package io.keelstate.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RuntimeContext;
import org.apache.flink.api.common.state.v2.AggregatingState;
import org.apache.flink.api.common.state.v2.AggregatingStateDescriptor;
import org.apache.flink.api.common.state.v2.ListState;
import org.apache.flink.api.common.state.v2.ListStateDescriptor;
import org.apache.flink.api.common.state.v2.MapState;
import org.apache.flink.api.common.state.v2.MapStateDescriptor;
import org.apache.flink.api.common.state.v2.ReducingState;
import org.apache.flink.api.common.state.v2.ReducingStateDescriptor;
import org.apache.flink.api.common.state.v2.StateDescriptor;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.state.v2.StateIterator;
import org.apache.flink.api.common.state.v2.ValueState;
import org.apache.flink.api.common.state.v2.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;

/** The states and event timers of {@link SyncStates} in State V2. */
final class AsyncStates extends KeyedProcessFunction<String, Tuple2<String, Integer>, String> {
    private static final long serialVersionUID = 1L;

    private final Duration ttl;
    private transient List<Kinds> kinds;
    private transient ValueState<byte[]> large;

    private record Kinds(String prefix, ValueState<String> value, ListState<Long> list, MapState<String, Long> map,
            ReducingState<Long> sum, AggregatingState<Integer, String> digits) {}

    AsyncStates(Duration ttl) {
        this.ttl = ttl;
    }

    @Override
    public void open(OpenContext context) {
        kinds = List.of(declare(""), declare("ttl-"));
        large = getRuntimeContext().getState(new ValueStateDescriptor<>("large", byte[].class));
    }

    private Kinds declare(String prefix) {
        RuntimeContext c = getRuntimeContext();
        return new Kinds(prefix,
                c.getState(withTtl(new ValueStateDescriptor<>(prefix + "value", Types.STRING))),
                c.getListState(withTtl(new ListStateDescriptor<>(prefix + "list", Types.LONG))),
                c.getMapState(withTtl(new MapStateDescriptor<>(prefix + "map", Types.STRING, Types.LONG))),
                c.getReducingState(withTtl(new ReducingStateDescriptor<>(prefix + "sum", Long::sum, Types.LONG))),
                c.getAggregatingState(withTtl(
                        new AggregatingStateDescriptor<>(prefix + "digits", new Values.Digits(), Types.STRING))));
    }

    private <D extends StateDescriptor<?>> D withTtl(D descriptor) {
        if (descriptor.getStateId().startsWith("ttl-")) {
            descriptor.enableTimeToLive(Values.ttl(ttl));
        }
        return descriptor;
    }

    @Override
    public void processElement(Tuple2<String, Integer> record, Context context, Collector<String> out) {
        String key = record.f0;
        int round = record.f1;
        if (round == Pipeline.READ) {
            read(key, out);
            return;
        }
        long number = Values.number(key, round);
        for (Kinds k : kinds) {
            k.value.asyncUpdate("v" + number);
            k.list.asyncAdd(number);
            k.map.asyncPut("u" + round, number);
            k.map.asyncRemove("u" + (round - 2));
            // With a TTL, asyncAdd replaces the sum in Flink 2.2.0, and the jar of 77413c2 inherits that.
            k.sum.add(number);
            k.digits.asyncAdd(round);
        }
        kinds.get(0).map.asyncPut("null", null);
        if (key.strip().equals(Values.LARGE_KEY)) {
            large.asyncUpdate(Values.large(round));
        }
        context.timerService().registerEventTimeTimer(Pipeline.EVENT_TIME + round);
        context.timerService().deleteEventTimeTimer(Pipeline.EVENT_TIME + round - 2);
    }

    private void read(String key, Collector<String> out) {
        for (Kinds k : kinds) {
            k.value.asyncValue().thenAccept(v -> out.collect(Values.line("async", key, k.prefix + "value", v)));
            all(k.list.asyncGet(), v -> out.collect(Values.line("async", key, k.prefix + "list", v)));
            all(k.map.asyncEntries(), v -> out.collect(Values.line("async", key, k.prefix + "map", v)));
            k.sum.asyncGet().thenAccept(v -> out.collect(Values.line("async", key, k.prefix + "sum", v)));
            k.digits.asyncGet().thenAccept(v -> out.collect(Values.line("async", key, k.prefix + "digits", v)));
        }
        large.asyncValue().thenAccept(v -> out.collect(Values.line("async", key, "large", v)));
    }

    private static <T> void all(StateFuture<StateIterator<T>> iterator, Consumer<List<T>> then) {
        List<T> elements = new ArrayList<>();
        iterator.thenCompose(all -> all.onNext((T element) -> {
            elements.add(element);
        })).thenAccept(done -> then.accept(elements));
    }

    @Override
    public void onTimer(long time, OnTimerContext context, Collector<String> out) {
        out.collect(Values.line("async", context.getCurrentKey(), "timer", time - Pipeline.EVENT_TIME));
    }
}
