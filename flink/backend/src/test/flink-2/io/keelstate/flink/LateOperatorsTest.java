package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.client.testing.LocalCluster;
import java.lang.ref.WeakReference;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.functions.RichFlatMapFunction;
import org.apache.flink.api.common.functions.RuntimeContext;
import org.apache.flink.api.common.state.v2.ReducingState;
import org.apache.flink.api.common.state.v2.ReducingStateDescriptor;
import org.apache.flink.api.common.state.v2.ValueState;
import org.apache.flink.api.common.state.v2.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.ExecutionOptions;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.RestartStrategyOptions;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.co.KeyedCoProcessFunction;
import org.apache.flink.streaming.api.functions.co.ProcessJoinFunction;
import org.apache.flink.util.Collector;
import org.apache.flink.util.function.ThrowingConsumer;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Flink's DataStream operators that get late answers give RocksDB's results while their reads miss. */
@Tag("slow")
class LateOperatorsTest {
    private static final int KEYS = 30;
    private static final AtomicInteger LATE = new AtomicInteger();

    @TempDir
    Path dir;

    /** A record that the job writes its answers into, so that its hash changes. */
    public static final class Order {
        public long number;
        public Long first;
        public Long second;

        @Override
        public boolean equals(Object other) {
            return other instanceof Order && toString().equals(other.toString());
        }

        @Override
        public int hashCode() {
            return toString().hashCode();
        }

        @Override
        public String toString() {
            return number + " " + first + " " + second;
        }
    }

    private static void noteIfLate() {
        if (StackWalker.getInstance().walk(stack -> stack.anyMatch(frame -> frame.getMethodName().equals("loaded")))) {
            LATE.incrementAndGet();
        }
    }

    private static long mix(long a, long b) {
        noteIfLate();
        return 31 * a + b;
    }

    /** Reads two states without chaining, writes the answers into a record, and changes both. */
    private static void enrich(RuntimeContext context, Order order, ThrowingConsumer<String, Exception> out) {
        ValueState<Long> last = context.getState(new ValueStateDescriptor<>("last", Types.LONG));
        ReducingState<Long> sum = context.getReducingState(new ReducingStateDescriptor<>("sum", Long::sum, Types.LONG));
        last.asyncValue().thenAccept(found -> order.first = found);
        sum.asyncAdd(order.number);
        sum.asyncAdd(1L);
        sum.asyncGet().thenAccept(found -> {
            noteIfLate();
            order.second = found;
            last.asyncUpdate(order.number);
            out.accept(order.toString());
        });
    }

    private static Order order(long number) {
        Order order = new Order();
        order.number = number;
        return order;
    }

    /** Each record moves its key's timeout, and a timer that fires sets one more. */
    private static final class Process extends KeyedProcessFunction<Long, Order, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void processElement(Order order, Context context, Collector<String> out) {
            enrich(getRuntimeContext(), order, line -> {
                context.timerService().deleteEventTimeTimer(order.number - KEYS + 1000);
                context.timerService().registerEventTimeTimer(order.number + 1000);
                out.collect(line + " of " + context.getCurrentKey() + " at " + context.timestamp());
            });
        }

        @Override
        public void onTimer(long time, OnTimerContext context, Collector<String> out) {
            enrich(getRuntimeContext(), order(time), line -> {
                if (time < 1_000_000) {
                    context.timerService().registerEventTimeTimer(time + 1_000_000);
                }
                out.collect("timer " + line + " of " + context.getCurrentKey());
            });
        }
    }

    /** Its inputs have different keys, because their order is open. */
    private static final class CoProcess extends KeyedCoProcessFunction<Long, Long, Long, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void processElement1(Long n, Context context, Collector<String> out) {
            enrich(getRuntimeContext(), order(n), line -> out.collect(line + " at " + context.timestamp()));
        }

        @Override
        public void processElement2(Long n, Context context, Collector<String> out) {
            enrich(getRuntimeContext(), order(-n), line -> out.collect(line + " of " + context.getCurrentKey()));
        }
    }

    private static final class FlatMap extends RichFlatMapFunction<Long, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void flatMap(Long n, Collector<String> out) {
            enrich(getRuntimeContext(), order(n), out::collect);
        }
    }

    private static final class Pairs extends ProcessJoinFunction<Long, Long, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void processElement(Long left, Long right, Context context, Collector<String> out) {
            noteIfLate();
            out.collect(left + " " + right + " " + context.getLeftTimestamp() + " " + context.getRightTimestamp());
        }
    }

    private static KeyedStream<Long, Long> keyed(DataStream<Long> in, int offset) {
        return in.keyBy(n -> n % KEYS + offset, Types.LONG).enableAsyncState();
    }

    private static Job.Pipeline pipeline(String operator) {
        return in -> switch (operator) {
            case "process" -> in.map(LateOperatorsTest::order).setParallelism(1)
                    .keyBy(order -> order.number % KEYS, Types.LONG).enableAsyncState().process(new Process());
            case "coProcess" -> keyed(in, 0).connect(keyed(in, KEYS)).process(new CoProcess());
            case "flatMap" -> keyed(in, 0).flatMap(new FlatMap());
            case "reduce" -> keyed(in, 0).reduce(LateOperatorsTest::mix).map(String::valueOf).returns(Types.STRING);
            default -> keyed(in, 0).intervalJoin(keyed(in, 0)).between(Duration.ofMillis(-400), Duration.ofMillis(200))
                    .enableAsyncState().process(new Pairs());
        };
    }

    private List<String> run(Configuration config, String operator) throws Exception {
        try (Job job = new Job(config, 2, pipeline(operator))) {
            job.emit(100).checkpoint();
            job.failTask();
            return job.finish(300);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"process", "coProcess", "flatMap", "reduce", "intervalJoin"})
    void resultsAreThoseOfRocksDb(String operator) throws Exception {
        Configuration config = Job.config(LocalCluster.shared(), CacheMode.TINY, dir)
                .set(KeelstateOptions.CACHE_SIZE, MemorySize.parse("1kb"));
        List<String> expected = run(config.clone().set(StateBackendOptions.STATE_BACKEND, "rocksdb"), operator);
        LATE.set(0);
        assertThat(run(config, operator)).hasSizeGreaterThanOrEqualTo(300)
                .containsExactlyInAnyOrderElementsOf(expected);
        assertThat(LATE.get()).as("late answers").isPositive();
    }

    private static final List<WeakReference<Order>> SEEN = new CopyOnWriteArrayList<>();

    private static final class Watching extends KeyedProcessFunction<Long, Order, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void processElement(Order order, Context context, Collector<String> out) {
            SEEN.add(new WeakReference<>(order));
            enrich(getRuntimeContext(), order, line -> {
                if (order.number == 200) {
                    throw new IllegalStateException("The callback fails.");
                }
                out.collect(line);
            });
        }
    }

    @Test
    void finishedRecordsAreFreedAndAFailingCallbackFailsTheTask() throws Exception {
        Configuration config = Job.config(LocalCluster.shared(), CacheMode.NONE, dir)
                .set(ExecutionOptions.ASYNC_STATE_ACTIVE_BUFFER_TIMEOUT, Duration.ofDays(1).toMillis())
                .set(RestartStrategyOptions.RESTART_STRATEGY, "none");
        try (Job job = new Job(config, 1, in -> in.map(LateOperatorsTest::order)
                .keyBy(order -> order.number % KEYS, Types.LONG).enableAsyncState().process(new Watching()))) {
            // Without a watermark behind the last ones.
            job.emit(200).await(() -> assertThat(job.feed.seen).hasSize(200));
            job.await(() -> {
                System.gc();
                assertThat(SEEN.stream().filter(order -> order.get() != null).count()).isLessThanOrEqualTo(3);
            });
            assertThatThrownBy(() -> job.finish(201)).hasStackTraceContaining("The callback fails.");
        }
    }
}
