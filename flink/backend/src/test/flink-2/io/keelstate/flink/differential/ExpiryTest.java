package io.keelstate.flink.differential;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.flink.CacheMode;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.function.Consumer;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.runtime.asyncprocessing.operators.AbstractAsyncStateStreamOperator;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.runtime.io.RecordProcessorUtils;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;
import org.apache.flink.streaming.util.KeyedOneInputStreamOperatorTestHarness;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** RocksDB ignores the TTL of a State V2 descriptor, so the differential test cannot judge expiry there. */
@Tag("slow")
class ExpiryTest {
    private static final class Operator extends AbstractAsyncStateStreamOperator<Void>
            implements OneInputStreamOperator<Consumer<States>, Void> {
        private static final long serialVersionUID = 1L;
        private transient States states;

        @Override
        public void open() throws Exception {
            states = States.create(States.WITH_TTL, States.asynchronous(this));
        }

        @Override
        public void processElement(StreamRecord<Consumer<States>> record) {
            record.getValue().accept(states);
        }
    }

    private static List<Object> read(States states) {
        List<Object> seen = new ArrayList<>();
        states.value().asyncValue().thenAccept(value -> seen.add(value == null ? null : value[0]));
        states.reducing().asyncGet().thenAccept(sum -> seen.add(sum == null ? null : sum[0]));
        states.aggregating().asyncGet().thenAccept(sum -> seen.add(sum == null ? null : sum[0]));
        states.list().asyncGet().thenAccept(elements -> seen.add(elements.isEmpty()));
        states.map().asyncKeys().thenCompose(keys -> keys.onNext(key -> {
            seen.add(key);
        }));
        states.map().asyncIsEmpty().thenAccept(seen::add);
        return seen;
    }

    @ParameterizedTest
    @EnumSource(names = {"WARM", "NONE"})
    @SuppressWarnings("try")
    void readingRefreshesAndWhatIsNotReadExpires(CacheMode mode) throws Exception {
        Operator operator = new Operator();
        try (var harness = new KeyedOneInputStreamOperatorTestHarness<>(operator, call -> "key", Types.STRING)) {
            harness.setStateBackend(mode.backend());
            harness.open();
            var input = RecordProcessorUtils.getRecordProcessor(operator);
            input.accept(new StreamRecord<>(states -> {
                states.value().asyncUpdate(new long[] {1});
                states.reducing().asyncAdd(new long[] {1});
                states.reducing().asyncAdd(new long[] {2});
                states.aggregating().asyncAdd(new long[] {3});
                states.list().asyncAdd(new long[] {4});
                states.map().asyncPut("entry", new long[] {5});
            }));
            List<List<Object>> reads = new ArrayList<>();
            for (int time : new int[] {0, 90, 180, 280}) {
                harness.setStateTtlProcessingTime(time);
                input.accept(new StreamRecord<>(states -> reads.add(read(states))));
                harness.prepareSnapshotPreBarrier(0);
            }
            List<Object> alive = List.of(1L, 33L, 220L, false, "entry", false);
            assertThat(reads).containsExactly(alive, alive, alive, Arrays.asList(null, null, null, true, true));
        }
    }
}
