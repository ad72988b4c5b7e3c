package io.keelstate.flink.internal.state;

import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;

/** Converts an element to another serializer. Flink 1.20 refuses to switch a TTL on or off before it comes to this. */
final class Migration {
    private Migration() {}

    static RowRewriter.Change of(TypeSerializer<Object> from, TypeSerializer<Object> to, TtlTimeProvider clock) {
        DataOutputSerializer out = new DataOutputSerializer(128);
        return element -> {
            out.clear();
            to.serialize(from.deserialize(new DataInputDeserializer(element)), out);
            return out.getCopyOfBuffer();
        };
    }
}
