package io.keelstate.flink.internal.snapshot;

import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Schema;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import java.io.InputStream;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.List;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshotSerializationUtil;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataInputView;
import org.apache.flink.core.memory.DataInputViewStreamWrapper;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyedBackendSerializationProxy;
import org.apache.flink.runtime.state.StreamStateHandle;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshotReadersWriters;

/**
 * The start of a savepoint or of another backend's checkpoint. Its schemas keep the bytes that they were written with.
 * A serializer's snapshot that is read and written again gets today's version, and then no longer describes the rows.
 *
 * @param schemas in the order of the numbers by which rows refer to them
 */
record Header<K>(boolean compressed, TypeSerializerSnapshot<K> keys, List<Schema> schemas) {
    static <K> Header<K> of(StreamStateHandle file, KeyGroupRange range, ClassLoader classLoader) throws IOException {
        try (InputStream stream = file.openInputStream()) {
            Recorder recorder = new Recorder(stream);
            DataInputView in = new DataInputViewStreamWrapper(recorder);
            int version = in.readInt();
            if (version != KeyedBackendSerializationProxy.VERSION) {
                throw new IOException("This snapshot is not Keelstate's, and it describes its states in a format ("
                        + version + ") that this Flink does not have. "
                        + "Restore a canonical savepoint of Flink 1.8 or later.");
            }
            boolean compressed = in.readBoolean();
            TypeSerializerSnapshot<K> keys =
                    TypeSerializerSnapshotSerializationUtil.readSerializerSnapshot(in, classLoader);
            List<Schema> schemas = new ArrayList<>();
            for (int count = in.readShort(); count > 0; count--) {
                recorder.take();
                schemas.add(readSchema(recorder, Tables.groupsOf(range), classLoader));
            }
            return new Header<>(compressed, keys, schemas);
        }
    }

    private static Schema readSchema(Recorder recorder, BitSet groups, ClassLoader classLoader) throws IOException {
        int version = StateMetaInfoSnapshotReadersWriters.CURRENT_STATE_META_INFO_SNAPSHOT_VERSION;
        StateMetaInfoSnapshot meta;
        try {
            meta = StateMetaInfoSnapshotReadersWriters.getReader(version)
                    .readStateMetaInfoSnapshot(new DataInputViewStreamWrapper(recorder), classLoader);
        } catch (IOException | RuntimeException e) {
            throw new IOException("The serializers of state \"" + new DataInputDeserializer(recorder.take()).readUTF()
                    + "\" cannot be restored: " + e.getMessage() + ". Give the job their classes, or restore a "
                    + "canonical savepoint of a job that has migrated the state.", e);
        }
        if (meta.getBackendStateType().name().equals("KEY_VALUE_V2")) { // Flink 1.20 lacks the constant
            throw new IOException("State \"" + meta.getName() + "\" is of State V2 on ForSt, which state.backend.type: "
                    + "keelstate cannot read. No kind of savepoint works, because Flink takes no canonical one of it. "
                    + "Keep the job on ForSt, or run it on Keelstate from the start of its input.");
        }
        return new Schema(meta.getName(), Kind.of(meta), version, recorder.take(), groups);
    }
}
