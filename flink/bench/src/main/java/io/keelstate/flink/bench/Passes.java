package io.keelstate.flink.bench;

import java.util.Arrays;
import java.util.Map;
import java.util.SplittableRandom;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.LongAccumulator;
import java.util.concurrent.atomic.LongAdder;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.OpenContext;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.PrimitiveArrayTypeInfo;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.runtime.execution.SuppressRestartsException;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.streaming.api.functions.sink.v2.DiscardingSink;
import org.apache.flink.util.Collector;

/**
 * An endless job that passes over all keys again and again. Each record checks every byte that the pass before wrote,
 * and a wrong one ends the job. It runs in this JVM, and the trial steers it through static fields.
 */
final class Passes extends KeyedProcessFunction<Long, Long, Long> {
    static final int VALUE_BYTES = 1024;
    static final AtomicBoolean FAIL = new AtomicBoolean();
    /** When each subtask processed its first record. */
    static final Map<Integer, Long> FIRST_RECORD = new ConcurrentHashMap<>();
    static final LongAccumulator NEWEST = new LongAccumulator(Math::max, -1);
    /** The records of the last pass that have been checked. */
    static final LongAdder CHECKED = new LongAdder();
    /** The first record of the last pass, which only reads. Later ones are ignored. */
    static volatile long lastPass = Long.MAX_VALUE;
    static volatile long failedNanos;

    private static final long serialVersionUID = 1L;

    private final long keys;
    private transient ValueState<byte[]> state;
    private transient boolean begun;

    private Passes(long keys) {
        this.keys = keys;
    }

    static JobID start(Rig rig, long keys, int parallelism, Configuration extra) throws Exception {
        StreamExecutionEnvironment env = rig.environment(extra);
        env.fromSource(new DataGeneratorSource<>(n -> n, Long.MAX_VALUE, Types.LONG), WatermarkStrategy.noWatermarks(),
                "numbers").uid("numbers").keyBy(n -> n % keys, Types.LONG).process(new Passes(keys)).uid("passes")
                .setParallelism(parallelism).sinkTo(new DiscardingSink<>()).setParallelism(parallelism);
        FIRST_RECORD.clear();
        return rig.submit(env);
    }

    private static byte[] valueOf(long record) {
        byte[] value = new byte[VALUE_BYTES];
        new SplittableRandom(record).nextBytes(value);
        return value;
    }

    @Override
    public void open(OpenContext context) {
        state = getRuntimeContext().getState(
                new ValueStateDescriptor<>("value", PrimitiveArrayTypeInfo.BYTE_PRIMITIVE_ARRAY_TYPE_INFO));
    }

    @Override
    public void processElement(Long n, Context context, Collector<Long> out) throws Exception {
        if (FAIL.get() && FAIL.getAndSet(false)) {
            FIRST_RECORD.clear();
            failedNanos = System.nanoTime();
            throw new IllegalStateException("The trial fails this task.");
        }
        if (n - keys >= lastPass) {
            return;
        }
        if (n >= keys && !Arrays.equals(state.value(), valueOf(n - keys))) {
            throw new SuppressRestartsException(
                    new IllegalStateException("Key " + n % keys + " has a wrong value in pass " + n / keys + "."));
        }
        if (n < lastPass) {
            state.update(valueOf(n));
        } else {
            CHECKED.increment();
        }
        NEWEST.accumulate(n);
        if (!begun) {
            begun = true;
            FIRST_RECORD.put(getRuntimeContext().getTaskInfo().getIndexOfThisSubtask(), System.nanoTime());
        }
    }
}
