package io.keelstate.flink;

import java.util.ArrayList;
import java.util.List;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.state.v2.AggregatingState;
import org.apache.flink.api.common.state.v2.AggregatingStateDescriptor;
import org.apache.flink.api.common.state.v2.ListState;
import org.apache.flink.api.common.state.v2.ListStateDescriptor;
import org.apache.flink.api.common.state.v2.MapState;
import org.apache.flink.api.common.state.v2.MapStateDescriptor;
import org.apache.flink.api.common.state.v2.ReducingState;
import org.apache.flink.api.common.state.v2.ReducingStateDescriptor;
import org.apache.flink.api.common.state.v2.StateDescriptor;
import org.apache.flink.api.common.state.v2.ValueState;
import org.apache.flink.api.common.state.v2.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;

/** {@link Counting} in State V2, with the same state. It emits from callbacks. */
final class AsyncCounting extends KeyedProcessFunction<Long, Long, String> {
    static final Job.Pipeline PIPELINE = in -> in.keyBy(n -> n % Counting.KEYS, Types.LONG).enableAsyncState()
            .process(new AsyncCounting()).uid("count");
    private static final long serialVersionUID = 1L;

    private transient ValueState<Long> count;
    private transient ListState<Long> list;
    private transient MapState<Long, Long> map;
    private transient ReducingState<Long> max;
    private transient AggregatingState<Long, Long> sum;

    private static <D extends StateDescriptor<?>> D expiring(D descriptor) {
        descriptor.enableTimeToLive(Counting.TTL);
        return descriptor;
    }

    @Override
    public void open(OpenContext context) {
        count = getRuntimeContext().getState(expiring(new ValueStateDescriptor<>("count", Types.LONG)));
        list = getRuntimeContext().getListState(expiring(new ListStateDescriptor<>("list", Types.LONG)));
        map = getRuntimeContext().getMapState(expiring(new MapStateDescriptor<>("map", Types.LONG, Types.LONG)));
        max = getRuntimeContext().getReducingState(new ReducingStateDescriptor<>("max", Math::max, Types.LONG));
        sum = getRuntimeContext().getAggregatingState(expiring(new AggregatingStateDescriptor<>("sum", new AllKinds.Sum(), Types.LONG)));
    }

    @Override
    public void processElement(Long n, Context context, Collector<String> out) {
        count.asyncValue().thenCompose(old -> count.asyncUpdate(old == null ? 1 : old + 1)).thenCompose(done -> count.asyncValue())
                .thenAccept(now -> out.collect(Counting.counted(n, now)));
        list.asyncAdd(n);
        map.asyncPut(n, n);
        max.asyncAdd(n);
        sum.asyncAdd(n);
        context.timerService().registerEventTimeTimer(Feed.timeOf(n));
        context.timerService().registerEventTimeTimer(Counting.END);
    }

    @Override
    public void onTimer(long time, OnTimerContext context, Collector<String> out) {
        long key = context.getCurrentKey();
        if (time != Counting.END) {
            out.collect(Counting.fired(key, time));
            return;
        }
        List<Long> elements = new ArrayList<>();
        List<Long> keys = new ArrayList<>();
        list.asyncGet().thenCompose(all -> all.onNext((Long n) -> {
            elements.add(n);
        })).thenCompose(done -> map.asyncKeys()).thenCompose(all -> all.onNext((Long n) -> {
            keys.add(n);
        })).thenCompose(done -> sum.asyncGet()).thenAccept(total -> out.collect(Counting.summary(key, elements, keys, max.get(), total)));
    }
}
