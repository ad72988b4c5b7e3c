package io.keelstate.chaos;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import javax.annotation.Nullable;
import org.apache.flink.api.common.functions.AggregateFunction;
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
import org.apache.flink.api.common.state.v2.State;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.state.v2.StateIterator;
import org.apache.flink.api.common.state.v2.ValueState;
import org.apache.flink.api.common.state.v2.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.core.state.StateFutureUtils;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;

/** Compares all state of a record's key with what its {@link Visit} expects, and writes that of the next visit. */
class Checker extends KeyedProcessFunction<Integer, Long, Long> {
    private static final long serialVersionUID = 1L;

    transient ValueState<String> value;
    transient MapState<Long, String> map;
    transient ListState<String> list;
    transient ReducingState<Long> sum;
    transient AggregatingState<Long, Long> digest;
    private transient ValueState<Long> fired;

    @Override
    public void open(OpenContext context) {
        RuntimeContext task = getRuntimeContext();
        value = task.getState(new ValueStateDescriptor<>("value", Types.STRING));
        map = task.getMapState(new MapStateDescriptor<>("map", Types.LONG, Types.STRING));
        list = task.getListState(new ListStateDescriptor<>("list", Types.STRING));
        sum = task.getReducingState(new ReducingStateDescriptor<>("sum", Long::sum, Types.LONG));
        digest = task.getAggregatingState(new AggregatingStateDescriptor<>("digest", new Digest(), Types.LONG));
        fired = task.getState(new ValueStateDescriptor<>("fired", Types.LONG));
    }

    @Override
    public void processElement(Long position, Context context, Collector<Long> out) {
        Progress.SHARED.failIfDue();
        Visit visit = Visit.at(position);
        if (visit.hasTimers()) {
            context.timerService().registerEventTimeTimer(visit.timer());
            context.timerService().deleteEventTimeTimer(visit.deletedTimer());
            context.timerService().registerEventTimeTimer(visit.next().deletedTimer());
        }
        // A write to a row that the cache lacks takes another path than one that follows a read.
        boolean writesFirst = (visit.round() + visit.key()) % 5 == 0 && !visit.next().findsNothing()
                && !Progress.SHARED.readsBack();
        StateFuture<?> done = writesFirst ? write(visit).thenCompose(written -> read(visit.next()))
                : read(visit).thenCompose(read -> write(visit));
        done.thenCompose(both -> readFired(visit)).thenAccept(all -> Progress.SHARED.checked(visit));
    }

    @Override
    public void onTimer(long time, OnTimerContext context, Collector<Long> out) {
        Visit visit = Visit.ofTimer(context.getCurrentKey(), time);
        expect(visit, "the time of a timer", visit.timer(), time);
        readFired(visit).thenCompose(read -> fired.asyncUpdate(visit.round() + 1));
    }

    private StateFuture<Void> readFired(Visit visit) {
        Long want = visit.hasTimers() && visit.round() > 0 ? visit.round() : null;
        return fired.asyncValue().thenAccept(got -> expect(visit, "the count of fired timers", want, got));
    }

    private StateFuture<?> read(Visit visit) {
        Map<Long, String> entries = visit.map();
        long oldest = visit.oldestEntry();
        return StateFutureUtils.combineAll(List.of(
                value.asyncValue().thenAccept(got -> expect(visit, "the value", visit.value(), got)),
                map.asyncGet(oldest).thenAccept(got -> expect(visit, "the oldest entry", entries.get(oldest), got)),
                map.asyncContains(oldest - 1).thenAccept(got -> expect(visit, "the removed entry", false, got)),
                map.asyncEntries().thenCompose(Checker::all).thenAccept(got -> {
                    got.sort(Map.Entry.comparingByKey());
                    got.replaceAll(Map.Entry::copyOf);
                    expect(visit, "the map", List.copyOf(entries.entrySet()), got);
                }),
                list.asyncGet().thenCompose(Checker::all)
                        .thenAccept(got -> expect(visit, "the list", visit.list(), got)),
                sum.asyncGet().thenAccept(got -> expect(visit, "the reducing state", visit.sum(), got)),
                digest.asyncGet().thenAccept(got -> expect(visit, "the aggregating state", visit.digest(), got))));
    }

    private StateFuture<?> write(Visit visit) {
        Visit next = visit.next();
        if (next.findsNothing()) {
            return StateFutureUtils.combineAll(
                    List.<State>of(value, map, list, sum, digest).stream().map(State::asyncClear).toList());
        }
        long round = visit.round();
        return StateFutureUtils.combineAll(List.of(
                value.asyncUpdate(next.value()),
                visit.findsNothing() ? map.asyncPutAll(next.map()) : map.asyncPut(round, visit.entry(round)),
                map.asyncRemove(visit.oldestEntry()),
                (round + visit.key()) % 7 == 0 ? list.asyncUpdate(next.list()) : list.asyncAdd(visit.element(round)),
                sum.asyncAdd(visit.number(round)),
                digest.asyncAdd(visit.number(round))));
    }

    private static <T> StateFuture<List<T>> all(StateIterator<T> iterator) {
        List<T> all = new ArrayList<>();
        return iterator.onNext((T one) -> {
            all.add(one);
        }).thenApply(done -> all);
    }

    /** It reports first, because Flink drops the exceptions of a task that it is cancelling. */
    private static void expect(Visit visit, String what, @Nullable Object want, @Nullable Object got) {
        if (!Objects.equals(want, got)) {
            String text = "key " + visit.key() + ", round " + visit.round() + ": " + what + " reads " + got
                    + ", and should read " + want;
            Events.report("wrong", Map.of("problem", text));
            throw new IllegalStateException(text);
        }
    }

    private static final class Digest implements AggregateFunction<Long, Long, Long> {
        private static final long serialVersionUID = 1L;

        @Override
        public Long createAccumulator() {
            return 0L;
        }

        @Override
        public Long add(Long number, Long digest) {
            return Visit.fold(digest, number);
        }

        @Override
        public Long getResult(Long digest) {
            return digest;
        }

        @Override
        public Long merge(Long one, Long other) {
            throw new UnsupportedOperationException("The job has no windows to merge.");
        }
    }
}
