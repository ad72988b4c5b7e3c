package io.keelstate.flink.internal.cache;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.Arrays;

/**
 * The keys of rows: a state's prefix, the length of the cell, the cell, and a suffix. A cell is a Flink key and
 * namespace. See docs/formats/flink-state.md.
 */
public final class RowKeys {
    public static final int PREFIX_BYTES = 6;
    public static final byte[] FIRST = {};
    /** Above every row. */
    public static final byte[] END = {(byte) 0x80};

    private RowKeys() {}

    /** The prefix depends on the name alone, because subtasks register their states in different orders. */
    public static byte[] statePrefix(String name) {
        byte[] hash = sha256(name.getBytes(StandardCharsets.UTF_8));
        hash[0] &= 0x7F;
        return Arrays.copyOf(hash, PREFIX_BYTES);
    }

    public static byte[] sha256(byte[] bytes) {
        try {
            return MessageDigest.getInstance("SHA-256").digest(bytes);
        } catch (NoSuchAlgorithmException e) {
            throw new IllegalStateException(e);
        }
    }

    /** Makes a key of source[from, cellEnd) as the cell and the rest of source as the suffix. */
    public static byte[] of(byte[] prefix, byte[] source, int from, int cellEnd) {
        int length = cellEnd - from;
        int at = PREFIX_BYTES;
        int lengthBytes = (Integer.SIZE - 1 - Integer.numberOfLeadingZeros(length | 1)) / 7 + 1;
        byte[] key = Arrays.copyOf(prefix, at + lengthBytes + source.length - from);
        for (; length >= 0x80; length >>>= 7) {
            key[at++] = (byte) (length | 0x80);
        }
        key[at++] = (byte) length;
        System.arraycopy(source, from, key, at, source.length - from);
        return key;
    }

    public static int cellStart(byte[] key) {
        int at = PREFIX_BYTES;
        while (key[at] < 0) {
            at++;
        }
        return at + 1;
    }

    /** The length of a key without its suffix. */
    public static int cellEnd(byte[] key) {
        return cellEnd(key, 0);
    }

    static int cellEnd(byte[] bytes, int keyStart) {
        int at = keyStart + PREFIX_BYTES;
        int length = 0;
        for (int shift = 0; ; shift += 7) {
            byte b = bytes[at++];
            length |= (b & 0x7F) << shift;
            if (b >= 0) {
                return at + length - keyStart;
            }
        }
    }

    public static byte[] cellOf(byte[] key) {
        int end = cellEnd(key);
        return end == key.length ? key : Arrays.copyOf(key, end);
    }

    public static byte[] concat(byte[] head, byte[] tail, int tailLength) {
        byte[] key = Arrays.copyOf(head, head.length + tailLength);
        System.arraycopy(tail, 0, key, head.length, tailLength);
        return key;
    }

    public static boolean startsWith(byte[] key, byte[] prefix) {
        return key.length >= prefix.length && Arrays.equals(key, 0, prefix.length, prefix, 0, prefix.length);
    }

    /** The smallest key above the given one. */
    public static byte[] after(byte[] key) {
        return Arrays.copyOf(key, key.length + 1);
    }

    /** The smallest key above all that start with the prefix. */
    public static byte[] prefixEnd(byte[] prefix) {
        int length = prefix.length;
        while (prefix[length - 1] == (byte) 0xFF) {
            length--;
        }
        byte[] end = Arrays.copyOf(prefix, length);
        end[length - 1]++;
        return end;
    }

    public static int compare(byte[] a, byte[] b) {
        return Arrays.compareUnsigned(a, b);
    }
}
