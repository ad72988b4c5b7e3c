package io.keelstate.flink.bench;

import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import java.nio.ByteBuffer;
import java.util.Map;
import java.util.Objects;
import java.util.SplittableRandom;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.LongAdder;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.PrimitiveArrayTypeInfo;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.util.Collector;

/**
 * An endless job that writes every key once, and then reads and rewrites keys at random. Values are random bytes, so
 * nothing compresses. It runs in this JVM, and the trial steers it through static fields.
 */
final class Counters {
    static final LongAdder PROCESSED = new LongAdder();
    /** When each subtask processed its first record. */
    static final Map<Integer, Long> FIRST_RECORD = new ConcurrentHashMap<>();
    static final AtomicBoolean FAIL = new AtomicBoolean();
    /** How many more records the source may give. */
    static final AtomicLong ALLOWED = new AtomicLong(Long.MAX_VALUE);
    static volatile long failedNanos;

    /** What the source gives instead of a record. If it blocked, it would hold up checkpoints. */
    private static final long NOTHING = -1;
    private static final LongAdder EMITTED = new LongAdder();

    private final Rig rig;
    private final long keys;
    private final int valueBytes;
    private final boolean async;
    JobID job;
    /** Overwrites keys without reading them. */
    boolean blind;
    Access access = Access.UNIFORM;

    Counters(Rig rig, long stateBytes, int valueBytes, boolean async) {
        this.rig = rig;
        this.valueBytes = valueBytes;
        this.async = async;
        keys = stateBytes / valueBytes;
    }

    void start(int parallelism, Configuration extra) throws Exception {
        StreamExecutionEnvironment env = rig.environment(extra);
        long count = keys;
        Access drawn = access;
        KeyedStream<Long, Long> keyed = env.fromSource(new DataGeneratorSource<>(Counters::emit, Long.MAX_VALUE, Types.LONG),
                WatermarkStrategy.noWatermarks(), "numbers").uid("numbers").filter(n -> n != NOTHING)
                .keyBy(n -> n < count ? n : drawn.key(n, count), Types.LONG);
        (async ? keyed.enableAsyncState() : keyed)
                .process(new Rewrite(blind ? Long.MAX_VALUE : keys, valueBytes, async, access))
                .uid("counters").setParallelism(parallelism).sinkTo(new DiscardingSink<>()).setParallelism(parallelism);
        FIRST_RECORD.clear();
        job = rig.submit(env);
    }

    private static Long emit(Long n) {
        if (ALLOWED.getAndUpdate(left -> Math.max(0, left - 1)) == 0) {
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(2));
            return NOTHING;
        }
        EMITTED.increment();
        return n;
    }

    void await(BooleanSupplier condition) throws Exception {
        while (!condition.getAsBoolean()) {
            requireRunning();
            Thread.sleep(20);
        }
    }

    void requireRunning() throws Exception {
        rig.requireRunning(job);
    }

    /** Starts the job, and pauses it after the first write of every key until the compactions that those cause are over. */
    void fill(int parallelism, Configuration extra) throws Exception {
        ALLOWED.set(keys);
        start(parallelism, extra);
        awaitProcessed();
        await(Gauges::isFilled);
        awaitIdleMachine();
        ALLOWED.set(Long.MAX_VALUE);
    }

    /** Waits until the source has given all that it may, and the records in Flink's buffers are done. */
    void awaitProcessed() throws Exception {
        await(() -> ALLOWED.get() == 0 && PROCESSED.sum() == EMITTED.sum());
    }

    static void awaitIdleMachine() throws InterruptedException {
        OperatingSystemMXBean machine = ManagementFactory.getPlatformMXBean(OperatingSystemMXBean.class);
        machine.getCpuLoad(); // each call gives the load since the last
        for (int seconds = 0; seconds < 120; seconds += 2) {
            Thread.sleep(2000);
            if (machine.getCpuLoad() < 0.3) {
                return;
            }
        }
    }

    static double perSecond(long millis) {
        long before = PROCESSED.sum();
        long start = System.nanoTime();
        while (System.nanoTime() - start < TimeUnit.MILLISECONDS.toNanos(millis)) {
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(10));
        }
        return (PROCESSED.sum() - before) * 1e9 / (System.nanoTime() - start);
    }

    private static final class Rewrite extends KeyedProcessFunction<Long, Long, Long> {
        private static final long serialVersionUID = 1L;

        private final long firstRead;
        private final int valueBytes;
        private final boolean async;
        private final Access access;
        private transient ValueState<byte[]> state;
        private transient org.apache.flink.api.common.state.v2.ValueState<byte[]> asyncState;
        private transient boolean begun;

        Rewrite(long firstRead, int valueBytes, boolean async, Access access) {
            this.access = access;
            this.firstRead = firstRead;
            this.valueBytes = valueBytes;
            this.async = async;
        }

        @Override
        public void open(OpenContext context) {
            if (async) {
                asyncState = getRuntimeContext().getState(new org.apache.flink.api.common.state.v2.ValueStateDescriptor<>("value",
                        PrimitiveArrayTypeInfo.BYTE_PRIMITIVE_ARRAY_TYPE_INFO));
            } else {
                state = getRuntimeContext().getState(new ValueStateDescriptor<>("value", PrimitiveArrayTypeInfo.BYTE_PRIMITIVE_ARRAY_TYPE_INFO));
            }
        }

        @Override
        public void processElement(Long n, Context context, Collector<Long> out) throws Exception {
            if (FAIL.get() && FAIL.getAndSet(false)) {
                FIRST_RECORD.clear();
                failedNanos = System.nanoTime();
                throw new IllegalStateException("The trial fails this task.");
            }
            if (async) {
                (n < firstRead ? asyncState.asyncUpdate(first(n))
                        : asyncState.asyncValue().thenCompose(old -> asyncState.asyncUpdate(next(n, old)))).thenAccept(nothing -> done());
            } else {
                byte[] value = n < firstRead ? first(n) : next(n, state.value());
                if (n < firstRead || access.writes(n)) {
                    state.update(value);
                }
                done();
            }
        }

        private byte[] first(long n) {
            byte[] value = new byte[valueBytes];
            new SplittableRandom(n).nextBytes(value);
            return value;
        }

        private static byte[] next(long n, byte[] old) {
            return ByteBuffer.wrap(Objects.requireNonNull(old, "A key has lost its value.")).putLong(n).array();
        }

        private void done() {
            if (!begun) {
                begun = true;
                FIRST_RECORD.put(getRuntimeContext().getTaskInfo().getIndexOfThisSubtask(), System.nanoTime());
            }
            PROCESSED.increment();
        }
    }
}
