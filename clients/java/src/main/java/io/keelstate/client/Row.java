package io.keelstate.client;

import javax.annotation.Nullable;

/** A row of a partition. In a write, a null value deletes the key. */
public record Row(byte[] key, @Nullable byte[] value) {
}
