package io.keelstate.flink.internal.snapshot;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cache.RowSource;
import io.keelstate.flink.internal.state.Kind;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.Iterator;
import java.util.Map;
import javax.annotation.Nullable;
import org.apache.flink.runtime.state.CompositeKeySerializationUtils;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyValueStateIterator;

/** Turns rows into the entries of a canonical savepoint, key group by key group. */
final class SavepointIterator implements KeyValueStateIterator {
    private final RowSource source;
    private final Iterator<Integer> groups;
    private final byte[] groupPrefix;
    private final Map<ByteBuffer, Savepoint.Entry> states;

    @Nullable
    private StoredRows rows;
    private int group;
    @Nullable
    private Savepoint.Entry state;
    @Nullable
    private byte[] key;
    @Nullable
    private byte[] value;
    private boolean newGroup;
    private boolean newState;

    SavepointIterator(RowSource source, KeyGroupRange range, int groupBytes, Map<ByteBuffer, Savepoint.Entry> states) {
        this.source = source;
        this.states = states;
        groups = range.iterator();
        groupPrefix = new byte[groupBytes];
    }

    @Override
    public void next() throws IOException {
        Savepoint.Entry before = state;
        newGroup = false;
        value = null;
        while (value == null && findRow()) {
            state = states.get(ByteBuffer.wrap(requireNonNull(rows).nextKey(), 0, RowKeys.PREFIX_BYTES));
            if (state == null) {
                throw new IOException("Key group " + group + " has rows of a state that the checkpoint's metadata does not name.");
            }
            Row row = state.kind() == Kind.LIST ? rows.takeList() : rows.take();
            int start = RowKeys.cellStart(row.key());
            key = ByteBuffer.allocate(groupPrefix.length + row.key().length - start).put(groupPrefix)
                    .put(row.key(), start, row.key().length - start).array();
            value = state.filter() == null ? row.value() : state.filter().apply(requireNonNull(row.value()));
        }
        newState = state != before;
    }

    private boolean findRow() {
        while (rows == null || rows.peek() == null) {
            if (!groups.hasNext()) {
                return false;
            }
            group = groups.next();
            newGroup = true;
            CompositeKeySerializationUtils.serializeKeyGroup(group, groupPrefix);
            rows = new StoredRows(source, group, RowKeys.FIRST, RowKeys.END);
        }
        return true;
    }

    @Override
    public int keyGroup() {
        return group;
    }

    @Override
    public byte[] key() {
        return requireNonNull(key);
    }

    @Override
    public byte[] value() {
        return requireNonNull(value);
    }

    @Override
    public int kvStateId() {
        return requireNonNull(state).id();
    }

    @Override
    public boolean isNewKeyValueState() {
        return newState;
    }

    @Override
    public boolean isNewKeyGroup() {
        return newGroup;
    }

    @Override
    public boolean isValid() {
        return value != null;
    }

    @Override
    public void close() {
        rows = null;
    }
}
