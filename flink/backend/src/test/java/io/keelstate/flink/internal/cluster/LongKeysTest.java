package io.keelstate.flink.internal.cluster;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.MemoryStore;
import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Random;
import java.util.TreeMap;
import org.junit.jupiter.api.Test;

class LongKeysTest {
    private final Random random = new Random(1);
    private final MemoryStore store = new MemoryStore();
    private final LongKeys reader = new LongKeys(store);

    @Test
    void theBytesAreFrozen() throws IOException {
        byte[] key = new byte[2 * LongKeys.HEAD_BYTES];
        Arrays.fill(key, (byte) 7);
        StringBuilder text = new StringBuilder();
        LongKeys.encode(new Row(key, new byte[] {9}), row -> {
            int length = row.key().length;
            text.append(length + " " + HexFormat.of().formatHex(row.key(), 0, 34) + " "
                    + HexFormat.of().formatHex(row.key(), length - 9, length) + " " + Arrays.toString(row.value())
                    + "\n");
        });
        Path golden = Path.of("src/test/resources/golden/v2/long-key.txt");
        if (Boolean.getBoolean("rewrite")) {
            Files.writeString(golden, text);
        }
        assertThat(text).hasToString(Files.readString(golden));
    }

    /** Keys that end, or first differ, close to where they are cut. */
    private byte[] key() {
        int cut = List.of(3, LongKeys.HEAD_BYTES, 2 * LongKeys.HEAD_BYTES - 33).get(random.nextInt(3));
        byte[] key = new byte[cut - 1 + random.nextInt(4)];
        for (int at : new int[] {1, LongKeys.HEAD_BYTES - 1, key.length - 1}) {
            if (at < key.length) {
                key[at] = (byte) -random.nextInt(2);
            }
        }
        return key;
    }

    @Test
    void fuzzReadsAgainstASortedMap() {
        NavigableMap<byte[], byte[]> model = new TreeMap<>(RowKeys::compare);
        for (int round = 0; round < Integer.getInteger("fuzz.rounds", 20_000) / 40; round++) {
            Row change = new Row(key(), random.nextInt(3) == 0 ? null : new byte[] {(byte) round});
            write(change);
            model.compute(change.key(), (key, old) -> change.value());
            byte[] from = key();
            assertThat(reader.get(0, List.of(from)).join().get(0)).isEqualTo(model.get(from));
            byte[] end = random.nextBoolean() ? key() : RowKeys.END;
            if (RowKeys.compare(from, end) < 0) {
                assertThat(scan(from, end)).isEqualTo(model.subMap(from, end).entrySet().stream()
                        .map(row -> describe(row.getKey(), row.getValue())).toList());
            }
            assertThat(LongKeys.anyIn(reader, 0).join()).isEqualTo(model.keySet().stream().anyMatch(LongKeys::isLong));
        }
        model.keySet().forEach(key -> write(new Row(key, null)));
        assertThat(store.page(0, RowKeys.FIRST, new byte[] {-1}, 1, 1, true).join().rows()).isEmpty();
    }

    private void write(Row change) {
        List<Row> stored = new ArrayList<>();
        LongKeys.encode(change, stored::add);
        assertThat(stored).allMatch(row -> row.key().length <= 32 << 10);
        store.write(Map.of(0, stored));
    }

    private List<String> scan(byte[] from, byte[] end) {
        List<String> rows = new ArrayList<>();
        for (byte[] next = from; next != null; ) {
            Page page = reader.page(0, next, end, 1 + random.nextInt(4), 1 << 20, false).join();
            page.rows().forEach(row -> rows.add(describe(row.key(), row.value())));
            next = page.next();
        }
        return rows;
    }

    private static String describe(byte[] key, byte[] value) {
        return key.length + " " + Arrays.hashCode(key) + " " + value[0];
    }
}
