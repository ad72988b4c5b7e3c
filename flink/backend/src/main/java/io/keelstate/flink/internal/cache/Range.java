package io.keelstate.flink.internal.cache;

import javax.annotation.Nullable;

/**
 * The rows that a call is going to read: the first rows of [from, end) within one cell.
 *
 * @param end null for the one key
 */
public record Range(int group, byte[] from, @Nullable byte[] end, int rows) {
    public static Range ofKey(int group, byte[] key) {
        return new Range(group, key, null, 1);
    }

    public static Range ofCell(int group, byte[] cell, int rows) {
        return new Range(group, cell, RowKeys.prefixEnd(cell), rows);
    }
}
