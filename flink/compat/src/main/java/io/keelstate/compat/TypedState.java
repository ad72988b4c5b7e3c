package io.keelstate.compat;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.streaming.api.functions.KeyedProcessFunction;
import org.apache.flink.util.Collector;

/**
 * Keeps the last round in a type whose serializer Flink chooses, and may change between releases: "pojo", "kryo", or
 * "collection", a POJO with a list. With "unused" it leaves the restored state alone.
 */
public final class TypedState extends KeyedProcessFunction<String, Tuple2<String, Integer>, String> {
    private static final long serialVersionUID = 1L;

    private final String type;

    public record Plain(int round) {}

    public record Listed(List<Integer> rounds) {}

    TypedState(String type) {
        this.type = type;
    }

    @Override
    public void processElement(Tuple2<String, Integer> record, Context context, Collector<String> out)
            throws IOException {
        List<Integer> rounds = new ArrayList<>(List.of(record.f1));
        Object stored = switch (type) {
            case "pojo" -> access(record.f1, Plain.class, new Plain(record.f1));
            case "collection" -> access(record.f1, Listed.class, new Listed(rounds));
            case "kryo" -> access(record.f1, Object.class, rounds);
            case "unused" -> "";
            default -> throw new IllegalArgumentException("There is no compat.type " + type + ".");
        };
        if (record.f1 == Pipeline.READ) {
            out.collect(Values.line("typed", record.f0, type, stored));
        }
    }

    private <T> String access(int round, Class<T> of, T value) throws IOException {
        ValueState<T> state = getRuntimeContext().getState(new ValueStateDescriptor<>("typed", of));
        if (round != Pipeline.READ) {
            state.update(value);
        }
        return String.valueOf(state.value());
    }
}
