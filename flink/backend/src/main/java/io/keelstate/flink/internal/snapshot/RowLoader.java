package io.keelstate.flink.internal.snapshot;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.Op;
import io.keelstate.flink.internal.state.Cells;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Schema;
import io.keelstate.flink.internal.state.Table;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.util.ArrayList;
import java.util.List;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.util.StateMigrationException;

/** Writes rows that are in Flink's canonical form. */
final class RowLoader {
    /** A state of a savepoint. Only maps need their namespace serializer, to tell the cell from the user key. */
    private record Target(Table table, @Nullable TypeSerializer<?> namespaces) {}

    private final List<Target> targets = new ArrayList<>();
    private final Cache cache;
    private final Cells<?> cells;

    /** @param states those that the rows refer to by their index */
    RowLoader(List<Schema> states, Tables tables, Cache cache, Cells<?> cells, ClassLoader classLoader)
            throws IOException, StateMigrationException {
        this.cache = cache;
        this.cells = cells;
        for (Schema schema : states) {
            tables.restore(schema);
            targets.add(new Target(requireNonNull(tables.find(schema.name())), schema.kind() == Kind.MAP
                    ? Schema.namespacesOf(schema.read(classLoader)).restoreSerializer() : null));
        }
    }

    void write(int group, int state, byte[] composite, byte[] value) throws InterruptedIOException {
        if (Thread.currentThread().isInterrupted()) {
            throw new InterruptedIOException("The restore was cancelled.");
        }
        Target target = targets.get(state);
        Kind kind = target.table.kind();
        int cellEnd = kind == Kind.TIMERS ? cells.groupBytes()
                : kind == Kind.MAP ? cells.cellEnd(composite, requireNonNull(target.namespaces)) : composite.length;
        byte[] key = target.table.key(composite, cells.groupBytes(), cellEnd);
        cache.run(kind == Kind.LIST ? Op.append(group, key, value) : Op.put(group, key, value));
    }
}
