package io.keelstate.flink.internal.snapshot;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Schema;
import java.io.IOException;
import java.io.InputStream;
import java.io.InterruptedIOException;
import java.util.ArrayList;
import java.util.List;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.core.fs.CloseableRegistry;
import org.apache.flink.core.fs.FSDataInputStream;
import org.apache.flink.core.memory.DataInputView;
import org.apache.flink.core.memory.DataInputViewStreamWrapper;
import org.apache.flink.runtime.state.CompositeKeySerializationUtils;
import org.apache.flink.runtime.state.KeyGroupsStateHandle;
import org.apache.flink.runtime.state.SerializedCompositeKeyBuilder;
import org.apache.flink.runtime.state.SnappyStreamCompressionDecorator;
import org.apache.flink.runtime.state.StreamCompressionDecorator;
import org.apache.flink.runtime.state.UncompressedStreamCompressionDecorator;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot;

/**
 * Reads a checkpoint or native savepoint of the heap backend. It deserializes values only to find their ends, and
 * copies their bytes: a restored serializer need not write what it reads. It keeps one value in memory at a time.
 */
final class HeapSnapshot<K> {
    /** @param namespaces null for timers */
    private record State(Schema schema, @Nullable TypeSerializer<Object> namespaces, TypeSerializer<?> values) {}

    private final Header<K> header;
    private final TypeSerializer<K> keys;
    private final RowLoader rows;
    private final List<State> states = new ArrayList<>();
    private final SerializedCompositeKeyBuilder<K> cells;
    private final int groupBytes;

    HeapSnapshot(Header<K> header, TypeSerializer<K> keys, int maxParallelism, RowLoader rows, ClassLoader classLoader)
            throws IOException {
        this.header = header;
        this.keys = keys;
        this.rows = rows;
        groupBytes = CompositeKeySerializationUtils.computeRequiredBytesInKeyGroupPrefix(maxParallelism);
        cells = new SerializedCompositeKeyBuilder<>(keys, groupBytes, 32);
        for (Schema schema : header.schemas()) {
            try {
                StateMetaInfoSnapshot meta = schema.read(classLoader);
                TypeSerializer<Object> namespaces = schema.kind() == Kind.TIMERS ? null
                        : Schema.namespacesOf(meta).restoreSerializer();
                states.add(new State(schema, namespaces, Schema.valuesOf(meta).restoreSerializer()));
            } catch (RuntimeException e) {
                throw unreadable(schema, e);
            }
        }
    }

    private static IOException unreadable(Schema schema, Exception cause) {
        return new IOException("State \"" + schema.name() + "\" cannot be read from this checkpoint or native "
                + "savepoint of the hashmap backend: " + cause
                + ". Restore a canonical savepoint of the job that wrote it.", cause);
    }

    void copy(KeyGroupsStateHandle handle, CloseableRegistry cancelling) throws IOException {
        StreamCompressionDecorator compression = header.compressed() ? SnappyStreamCompressionDecorator.INSTANCE
                : UncompressedStreamCompressionDecorator.INSTANCE;
        FSDataInputStream file = handle.openInputStream();
        cancelling.registerCloseable(file);
        try (file) {
            for (Tuple2<Integer, Long> group : handle.getGroupRangeOffsets()) {
                file.seek(group.f1);
                if (new DataInputViewStreamWrapper(file).readInt() != group.f0) {
                    throw new IOException("Key group " + group.f0 + " of this checkpoint is not in the format of the "
                            + "hashmap backend. Restore another checkpoint, or a canonical savepoint.");
                }
                try (InputStream in = compression.decorateWithCompression(file)) {
                    copyGroup(group.f0, new Recorder(in));
                }
            }
        } finally {
            cancelling.unregisterCloseable(file);
        }
    }

    private void copyGroup(int group, Recorder recorder) throws IOException {
        DataInputView in = new DataInputViewStreamWrapper(recorder);
        for (int i = 0; i < states.size(); i++) {
            int id = in.readShort();
            try {
                for (int count = in.readInt(); count > 0; count--) {
                    copyEntry(group, id, in, recorder);
                }
            } catch (StoreException | InterruptedIOException e) {
                throw e; // Keelstate failed, not the snapshot
            } catch (IOException | RuntimeException e) {
                throw unreadable(states.get(id).schema, e);
            }
        }
    }

    private void copyEntry(int group, int id, DataInputView in, Recorder recorder) throws IOException {
        State state = states.get(id);
        Kind kind = state.schema.kind();
        if (kind == Kind.TIMERS) {
            byte[] prefix = new byte[groupBytes];
            CompositeKeySerializationUtils.serializeKeyGroup(group, prefix);
            rows.write(group, id, concat(prefix, bytesOf(state.values, in, recorder)), new byte[0]);
            return;
        }
        Object namespace = requireNonNull(state.namespaces).deserialize(in);
        cells.setKeyAndKeyGroup(keys.deserialize(in), group);
        byte[] cell = cells.buildCompositeKeyNamespace(namespace, state.namespaces);
        TypeSerializer<?> elements = kind.elementsOf(state.values);
        for (int count = kind == Kind.VALUE ? 1 : in.readInt(); count > 0; count--) {
            if (kind == Kind.MAP) {
                byte[] key =
                        concat(cell, bytesOf(((MapSerializer<?, ?>) state.values).getKeySerializer(), in, recorder));
                if (!in.readBoolean()) { // a row's value starts with the same flag for null
                    elements.deserialize(in);
                }
                rows.write(group, id, key, recorder.take());
            } else {
                rows.write(group, id, cell, bytesOf(elements, in, recorder));
            }
        }
    }

    private static byte[] bytesOf(TypeSerializer<?> serializer, DataInputView in, Recorder recorder)
            throws IOException {
        recorder.take();
        serializer.deserialize(in);
        return recorder.take();
    }

    private static byte[] concat(byte[] head, byte[] tail) {
        return RowKeys.concat(head, tail, tail.length);
    }
}
