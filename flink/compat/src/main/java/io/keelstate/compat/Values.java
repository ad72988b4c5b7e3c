package io.keelstate.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.zip.CRC32;
import javax.annotation.Nullable;
import org.apache.flink.api.common.functions.AggregateFunction;
import org.apache.flink.api.common.state.StateTtlConfig;

/** What the operators of both state APIs write, and how they print it. */
final class Values {
    /** The one key that has a large value. */
    static final String LARGE_KEY = "k0";

    private Values() {}

    static StateTtlConfig ttl(Duration ttl) {
        return StateTtlConfig.newBuilder(ttl).build();
    }

    /** Differs for each key and round. */
    static long number(String key, int round) {
        return 100L * Integer.parseInt(key.strip().substring(1)) + round;
    }

    /** Takes two chunks, which differ and compress well. */
    static byte[] large(int round) {
        byte[] value = new byte[1_200_000];
        for (int i = 0; i < value.length; i++) {
            value[i] = (byte) (i / 10_000 + round);
        }
        return value;
    }

    static String line(String operator, String key, String state, @Nullable Object value) {
        return operator + " " + key.strip() + " " + state + ": " + text(value);
    }

    /** An absent list or map is an empty one. */
    private static String text(@Nullable Object value) {
        if (value instanceof byte[] bytes) {
            CRC32 sum = new CRC32();
            sum.update(bytes);
            return bytes.length + " bytes with CRC " + sum.getValue();
        }
        if (value instanceof Iterable<?> elements) {
            List<String> texts = new ArrayList<>();
            Map<String, String> entries = new TreeMap<>();
            for (Object element : elements) {
                if (element instanceof Map.Entry<?, ?> entry) {
                    entries.merge(entry.getKey().toString(), entry.getKey() + "=" + entry.getValue(), String::concat);
                } else {
                    texts.add(element.toString());
                }
            }
            texts.addAll(entries.values());
            return String.join(" ", texts);
        }
        return value == null ? "" : value.toString();
    }

    /** Its accumulator has another type than its elements. */
    static final class Digits implements AggregateFunction<Integer, String, String> {
        private static final long serialVersionUID = 1L;

        @Override
        public String createAccumulator() {
            return "rounds ";
        }

        @Override
        public String add(Integer round, String digits) {
            return digits + round;
        }

        @Override
        public String getResult(String digits) {
            return digits;
        }

        @Override
        public String merge(String a, String b) {
            throw new UnsupportedOperationException("No window of this job merges.");
        }
    }
}
