package io.keelstate.compat;

import java.time.Duration;
import java.util.List;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.functions.RuntimeContext;
import org.apache.flink.api.common.state.AggregatingState;
import org.apache.flink.api.common.state.AggregatingStateDescriptor;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.state.MapState;
import org.apache.flink.api.common.state.MapStateDescriptor;
import org.apache.flink.api.common.state.ReducingState;
import org.apache.flink.api.common.state.ReducingStateDescriptor;
import org.apache.flink.api.common.state.StateDescriptor;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.operators.KeyedProcessOperator;
import org.apache.flink.streaming.api.watermark.Watermark;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;
import org.apache.flink.util.Collector;

/** Every kind of state in the synchronous API, with and without a TTL, and timers in both kinds of time. */
final class SyncStates extends KeyedProcessFunction<String, Tuple2<String, Integer>, String> {
    private static final long serialVersionUID = 1L;
    /** In the year 2286. */
    private static final long PROCESSING_TIME = 10_000_000_000_000L;

    private final Duration ttl;
    private transient List<Kinds> kinds;
    private transient ValueState<byte[]> large;

    private record Kinds(String prefix, ValueState<String> value, ListState<Long> list, MapState<String, Long> map,
            ReducingState<Long> sum, AggregatingState<Integer, String> digits) {}

    private SyncStates(Duration ttl) {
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

    private <D extends StateDescriptor<?, ?>> D withTtl(D descriptor) {
        if (descriptor.getName().startsWith("ttl-")) {
            descriptor.enableTimeToLive(Values.ttl(ttl));
        }
        return descriptor;
    }

    @Override
    public void processElement(Tuple2<String, Integer> record, Context context, Collector<String> out)
            throws Exception {
        String key = record.f0;
        int round = record.f1;
        if (round == Pipeline.READ) {
            read(key, out);
            return;
        }
        long number = Values.number(key, round);
        for (Kinds k : kinds) {
            k.value.update("v" + number);
            k.list.add(number);
            k.map.put("u" + round, number);
            k.map.remove("u" + (round - 2));
            k.sum.add(number);
            k.digits.add(round);
        }
        kinds.get(0).map.put("null", null); // With a TTL, Flink would pass it to the serializer.
        if (key.strip().equals(Values.LARGE_KEY)) {
            large.update(Values.large(round));
        }
        context.timerService().registerEventTimeTimer(Pipeline.EVENT_TIME + round);
        context.timerService().deleteEventTimeTimer(Pipeline.EVENT_TIME + round - 2);
        context.timerService().registerProcessingTimeTimer(PROCESSING_TIME + round);
    }

    private void read(String key, Collector<String> out) throws Exception {
        for (Kinds k : kinds) {
            out.collect(Values.line("sync", key, k.prefix + "value", k.value.value()));
            out.collect(Values.line("sync", key, k.prefix + "list", k.list.get()));
            out.collect(Values.line("sync", key, k.prefix + "map", k.map.entries()));
            out.collect(Values.line("sync", key, k.prefix + "sum", k.sum.get()));
            out.collect(Values.line("sync", key, k.prefix + "digits", k.digits.get()));
        }
        out.collect(Values.line("sync", key, "large", large.value()));
    }

    @Override
    public void onTimer(long time, OnTimerContext context, Collector<String> out) {
        out.collect(Values.line("sync", context.getCurrentKey(), "timer", time - Pipeline.EVENT_TIME));
    }

    /** No test can wait for the timers in processing time, so this lists them when the event timers fire. */
    static final class Operator extends KeyedProcessOperator<String, Tuple2<String, Integer>, String> {
        private static final long serialVersionUID = 1L;

        Operator(Duration ttl) {
            super(new SyncStates(ttl));
        }

        @Override
        public void processWatermark(Watermark watermark) throws Exception {
            if (watermark.getTimestamp() > Pipeline.EVENT_TIME) {
                getInternalTimerService("user-timers", VoidNamespaceSerializer.INSTANCE, this)
                        .forEachProcessingTimeTimer((namespace, time) -> output.collect(new StreamRecord<>(
                                Values.line("sync", (String) getCurrentKey(), "alarm", time - PROCESSING_TIME))));
            }
            super.processWatermark(watermark);
        }
    }
}
