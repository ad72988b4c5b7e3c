package io.keelstate.flink.internal.cache;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.Arrays;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import org.junit.jupiter.api.Test;

class BlockIndexTest {
    /** Few different bytes, so keys share long prefixes, end within a hint, or differ only behind it. */
    private static byte[] key(Random random, int prefix) {
        byte[] key = new byte[1 + random.nextInt(prefix + 14)];
        key[0] = (byte) random.nextInt(2);
        for (int i = prefix; i < key.length; i++) {
            key[i] = i == 0 ? key[0] : (byte) (random.nextInt(3) == 0 ? random.nextInt(3) - 1 : 0);
        }
        return key;
    }

    private static Block valueOf(Map.Entry<byte[], Block> entry) {
        return entry == null ? null : entry.getValue();
    }

    @Test
    void itEqualsATreeMapWhileItGrowsAndShrinks() {
        for (int seed = 0; seed < 8; seed++) {
            Random random = new Random(seed);
            BlockIndex index = new BlockIndex();
            TreeMap<byte[], Block> model = new TreeMap<>(RowKeys::compare);
            for (int step = 0; step < 24_000; step++) {
                byte[] key = key(random, 3 * seed);
                if (step % 8000 < 4000 && !model.containsKey(key)) {
                    model.put(key, new Block(null, key, RowKeys.after(key)));
                    index.add(model.get(key));
                } else if (step % 8000 >= 4000 && !model.isEmpty()) {
                    Block victim = model.floorKey(key) != null ? valueOf(model.floorEntry(key))
                            : valueOf(model.firstEntry());
                    assertThat(index.before(victim) == valueOf(model.lowerEntry(victim.lo))).isTrue();
                    index.remove(model.remove(victim.lo));
                }
                byte[] probe = key(random, 3 * seed);
                byte[] higher = model.higherKey(probe);
                assertThat(index.floor(probe) == valueOf(model.floorEntry(probe))
                        && index.get(probe) == model.get(probe)
                        && Arrays.equals(index.nextStart(probe), higher != null ? higher : RowKeys.END)).isTrue();
            }
        }
    }
}
