package io.keelstate.flink.internal.cluster;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Row;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import javax.annotation.Nullable;

/** How values are stored. One that is too large for the cluster becomes a head with its length, and chunks under other keys. */
final class Chunks {
    static final int CHUNK_BYTES = 1 << 20;

    private static final byte WHOLE = 0;
    private static final byte HEAD = 1;

    private Chunks() {}

    /**
     * Adds the stored rows of a change to out.
     *
     * @param large the number of chunks of each key that has any; a write does not read, and has to delete them
     */
    static void encode(Row row, Map<ByteBuffer, Integer> large, List<Row> out) {
        byte[] value = row.value();
        int count = value == null || value.length <= CHUNK_BYTES ? 0 : count(value.length);
        if (value != null && count > 0) {
            out.add(new Row(row.key(), ByteBuffer.allocate(1 + Integer.BYTES).put(HEAD).putInt(value.length).array()));
        } else if (value != null) {
            byte[] whole = new byte[1 + value.length];
            System.arraycopy(value, 0, whole, 1, value.length);
            out.add(new Row(row.key(), whole));
        } else {
            out.add(row);
        }
        if (count == 0 && large.isEmpty()) {
            return;
        }
        Integer before = count > 0 ? large.put(ByteBuffer.wrap(row.key()), count) : large.remove(ByteBuffer.wrap(row.key()));
        for (int i = 0; value != null && i < count; i++) {
            int from = i * CHUNK_BYTES;
            out.add(new Row(key(row.key(), i), Arrays.copyOfRange(value, from, from + Math.min(CHUNK_BYTES, value.length - from))));
        }
        for (int i = count; before != null && i < before; i++) {
            out.add(new Row(key(row.key(), i), null));
        }
    }

    private static int count(int length) {
        return (length - 1) / CHUNK_BYTES + 1;
    }

    private static byte[] key(byte[] rowKey, int index) {
        return ByteBuffer.allocate(1 + rowKey.length + Integer.BYTES).put((byte) 0xFF).put(rowKey).putInt(index).array();
    }

    static boolean isHead(@Nullable byte[] stored) {
        return stored != null && stored[0] != WHOLE;
    }

    /** The length of the value that a stored row stands for. */
    static int length(byte[] stored) {
        return isHead(stored) ? ByteBuffer.wrap(stored).getInt(1) : stored.length - 1;
    }

    @Nullable
    static byte[] whole(@Nullable byte[] stored) {
        return stored == null ? null : Arrays.copyOfRange(stored, 1, stored.length);
    }

    static List<byte[]> keys(Row head) {
        List<byte[]> keys = new ArrayList<>();
        for (int i = 0; i < count(length(requireNonNull(head.value()))); i++) {
            keys.add(key(head.key(), i));
        }
        return keys;
    }

    /** Returns null if the chunks are not those of the head. */
    @Nullable
    static byte[] join(Row head, List<byte[]> chunks) {
        ByteBuffer value = ByteBuffer.allocate(length(requireNonNull(head.value())));
        for (byte[] chunk : chunks) {
            if (chunk == null || chunk.length > value.remaining()) {
                return null;
            }
            value.put(chunk);
        }
        return value.hasRemaining() ? null : value.array();
    }
}
