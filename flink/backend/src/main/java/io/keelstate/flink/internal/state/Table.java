package io.keelstate.flink.internal.state;

import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.List;
import javax.annotation.Nullable;
import org.apache.flink.runtime.state.RegisteredStateMetaInfoBase;
import org.apache.flink.runtime.state.StateSnapshotTransformer.StateSnapshotTransformFactory;

/** One named state of an operator, restored or registered. */
public final class Table {
    private final String name;
    private final Kind kind;
    private final byte[] prefix;

    /** Until the job registers the state. Subtasks that were merged may have had different ones. */
    final List<Schema> restored = new ArrayList<>();
    @Nullable
    RegisteredStateMetaInfoBase registered;
    StateSnapshotTransformFactory<?> savepointTransform = StateSnapshotTransformFactory.noTransform();

    public Table(String name, Kind kind) {
        this.name = name;
        this.kind = kind;
        prefix = RowKeys.statePrefix(name);
    }

    public String name() {
        return name;
    }

    public Kind kind() {
        return kind;
    }

    /** The start of all its keys. */
    public byte[] prefix() {
        return prefix;
    }

    /** Makes a row's key of source[from, cellEnd) as the cell and the rest of source as the suffix. */
    public byte[] key(byte[] source, int from, int cellEnd) {
        return RowKeys.of(prefix, source, from, cellEnd);
    }

    void restore(Schema schema) {
        for (Schema known : restored) {
            if (known.version() == schema.version() && Arrays.equals(known.bytes(), schema.bytes())) {
                known.groups().or(schema.groups());
                return;
            }
        }
        restored.add(schema);
    }

    /** The schemas of what the state holds now. */
    List<Schema> schemas(BitSet allGroups) throws IOException {
        return registered == null ? List.copyOf(restored) : List.of(Schema.of(registered.snapshot(), allGroups));
    }
}
