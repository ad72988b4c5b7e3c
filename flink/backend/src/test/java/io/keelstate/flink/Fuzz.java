package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.Random;
import java.util.function.UnaryOperator;
import java.util.zip.CRC32C;
import org.apache.flink.util.function.FunctionWithException;

/** Feeds a reader with changed bytes. -Dfuzz.rounds sets how long. */
public final class Fuzz {
    private static final int ROUNDS = Integer.getInteger("fuzz.rounds", 20_000);

    private Fuzz() {}

    /** Corrects the checksum in the last four bytes. */
    public static byte[] sealed(byte[] bytes) {
        CRC32C crc = new CRC32C();
        crc.update(bytes, 0, bytes.length - 4);
        return ByteBuffer.wrap(bytes).putInt(bytes.length - 4, (int) crc.getValue()).array();
    }

    /**
     * A reader refuses with an IOException, or returns something that stays the same when it is written and read again.
     */
    public static void run(byte[] seed, UnaryOperator<byte[]> repair, FunctionWithException<byte[], byte[],
            IOException> roundTrip)
            throws IOException {
        Random random = new Random(1);
        int refused = 0;
        for (int round = 0; round < ROUNDS; round++) {
            byte[] bytes = Arrays.copyOf(seed, random.nextInt(8) == 0 ? 4 + random.nextInt(seed.length) : seed.length);
            for (int changes = 1 + random.nextInt(3); changes > 0; changes--) {
                bytes[random.nextInt(bytes.length)] = (byte) (random.nextBoolean() ? random.nextInt(256)
                        : random.nextInt(3) - 1);
            }
            byte[] again;
            try {
                again = roundTrip.apply(repair.apply(bytes));
            } catch (IOException e) {
                refused++;
                continue;
            }
            assertThat(roundTrip.apply(again)).isEqualTo(again);
        }
        assertThat(refused).isStrictlyBetween(0, ROUNDS);
    }
}
