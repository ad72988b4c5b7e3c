package io.keelstate.flink.internal.state;

import java.io.IOException;
import java.util.BitSet;
import java.util.List;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.api.common.typeutils.base.MapSerializerSnapshot;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot.CommonSerializerKeys;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshotReadersWriters;

/**
 * The serializers with which a state was written in some key groups. They stay bytes until the job registers the state, so a state
 * that it does not use needs none of its classes.
 *
 * @param version that of Flink's format of the bytes
 */
public record Schema(String name, Kind kind, int version, byte[] bytes, BitSet groups) {
    /** The snapshot must be one that a serializer has made. One that was read would get today's version. */
    public static Schema of(StateMetaInfoSnapshot meta, BitSet groups) throws IOException {
        DataOutputSerializer out = new DataOutputSerializer(256);
        StateMetaInfoSnapshotReadersWriters.getWriter().writeStateMetaInfoSnapshot(meta, out);
        return new Schema(meta.getName(), Kind.of(meta), StateMetaInfoSnapshotReadersWriters.CURRENT_STATE_META_INFO_SNAPSHOT_VERSION,
                out.getCopyOfBuffer(), groups);
    }

    /** Returns a new copy each time, because Flink's compatibility check changes it. */
    public StateMetaInfoSnapshot read(ClassLoader classLoader) throws IOException {
        return StateMetaInfoSnapshotReadersWriters.getReader(version).readStateMetaInfoSnapshot(new DataInputDeserializer(bytes), classLoader);
    }

    /** The snapshot of the serializer of a whole value, list or map, or of timers. */
    @SuppressWarnings("unchecked")
    public static TypeSerializerSnapshot<Object> valuesOf(StateMetaInfoSnapshot meta) {
        return (TypeSerializerSnapshot<Object>) meta.getTypeSerializerSnapshot(CommonSerializerKeys.VALUE_SERIALIZER);
    }

    @SuppressWarnings("unchecked")
    public static TypeSerializerSnapshot<Object> namespacesOf(StateMetaInfoSnapshot meta) {
        return (TypeSerializerSnapshot<Object>) meta.getTypeSerializerSnapshot(
                CommonSerializerKeys.NAMESPACE_SERIALIZER);
    }

    @SuppressWarnings("unchecked")
    static TypeSerializerSnapshot<Object> mapKeysOf(StateMetaInfoSnapshot meta) {
        return ((MapSerializerSnapshot<Object, ?>) (TypeSerializerSnapshot<?>) valuesOf(meta))
                .getKeySerializerSnapshot();
    }

    /** The snapshots of the state's serializers whose bytes are in the keys of rows, and so cannot be migrated. */
    static List<TypeSerializerSnapshot<Object>> partsOfKeys(StateMetaInfoSnapshot meta) {
        return switch (Kind.of(meta)) {
            case TIMERS -> List.of(valuesOf(meta));
            case MAP -> List.of(namespacesOf(meta), mapKeysOf(meta));
            default -> List.of(namespacesOf(meta));
        };
    }

    public Schema in(BitSet otherGroups) {
        return new Schema(name, kind, version, bytes, otherGroups);
    }
}
