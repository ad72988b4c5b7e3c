package io.keelstate.flink.internal.sync;

import java.util.Map;
import javax.annotation.Nullable;

/** An entry that an iterator has read from a map state. Its changes go to the state. */
public interface StoredEntry<U, V> extends Map.Entry<U, V> {
    void remove();

    /** Changes the state, unless the job has changed the entry since it was read. Null deletes the entry. */
    void replaceIfUnchanged(@Nullable V next);
}
