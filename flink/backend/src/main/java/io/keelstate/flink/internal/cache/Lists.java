package io.keelstate.flink.internal.cache;

import java.util.List;
import javax.annotation.Nullable;

/** A list is rows of one cell, its segments. Each has elements as Flink's savepoints delimit them. */
public final class Lists {
    public static final byte DELIMITER = ',';

    private Lists() {}

    /** Returns null for no segments. */
    @Nullable
    public static byte[] join(List<byte[]> segments) {
        if (segments.size() <= 1) {
            return segments.isEmpty() ? null : segments.get(0);
        }
        int size = segments.size() - 1;
        for (byte[] segment : segments) {
            size = Math.addExact(size, segment.length);
        }
        byte[] joined = new byte[size];
        int at = 0;
        for (byte[] segment : segments) {
            System.arraycopy(segment, 0, joined, at, segment.length);
            at += segment.length;
            if (at < size) {
                joined[at++] = DELIMITER;
            }
        }
        return joined;
    }
}
