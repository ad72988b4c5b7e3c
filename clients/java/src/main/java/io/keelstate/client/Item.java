package io.keelstate.client;

import javax.annotation.Nullable;

/** What a read found. The value is null if nothing was found, or for a map's null. The version is for a precondition. */
public record Item<V>(boolean found, @Nullable V value, long version) {
}
