package io.keelstate.client;

import java.time.Instant;
import javax.annotation.Nullable;

/** An open branch or a mark of one partition. The void namespace is null, and {@code writes} counts the rows written. */
public record Holder<K>(K key, @Nullable byte[] namespace, String id, boolean mark, String label, Instant created,
        long writes) {
}
