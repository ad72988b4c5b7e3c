package io.keelstate.flink.internal.snapshot;

import io.keelstate.flink.internal.cluster.Branches;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.RowRewriter;
import io.keelstate.flink.internal.state.SavedState;
import io.keelstate.flink.internal.state.Table;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.runtime.state.FullSnapshotResources;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyValueStateIterator;
import org.apache.flink.runtime.state.StreamCompressionDecorator;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot;

/** The state at one instant, for Flink's writer of canonical savepoints. */
public final class Savepoint<K> implements FullSnapshotResources<K> {
    /** A state, its number in the savepoint, and what changes or drops its elements, if anything. */
    record Entry(int id, Kind kind, @Nullable RowRewriter filter) {}

    private final List<StateMetaInfoSnapshot> descriptions = new ArrayList<>();
    private final Map<ByteBuffer, Entry> byPrefix = new HashMap<>();
    private final TypeSerializer<K> keys;
    private final KeyGroupRange range;
    private final int groupBytes;
    private final StreamCompressionDecorator compression;
    private final Branches.Frozen frozen;

    public Savepoint(Tables tables, TypeSerializer<K> keys, KeyGroupRange range, int groupBytes, StreamCompressionDecorator compression,
            Supplier<Branches.Frozen> freeze) throws IOException {
        this.keys = keys;
        this.range = range;
        this.groupBytes = groupBytes;
        this.compression = compression;
        for (Table table : tables.all()) {
            SavedState saved = tables.saved(table);
            byPrefix.put(ByteBuffer.wrap(table.prefix()),
                    new Entry(descriptions.size(), table.kind(), saved.rewriter()));
            descriptions.add(saved.description());
        }
        frozen = freeze.get();
    }

    @Override
    public List<StateMetaInfoSnapshot> getMetaInfoSnapshots() {
        return descriptions;
    }

    @Override
    public KeyValueStateIterator createKVStateIterator() throws IOException {
        SavepointIterator iterator = new SavepointIterator(frozen.rows(), range, groupBytes, byPrefix);
        iterator.next();
        return iterator;
    }

    @Override
    public KeyGroupRange getKeyGroupRange() {
        return range;
    }

    @Override
    public TypeSerializer<K> getKeySerializer() {
        return keys;
    }

    @Override
    public StreamCompressionDecorator getStreamCompressionDecorator() {
        return compression;
    }

    @Override
    public void release() {
        frozen.close().run();
    }
}
