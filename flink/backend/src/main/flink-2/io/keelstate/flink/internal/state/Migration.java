package io.keelstate.flink.internal.state;

import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;
import org.apache.flink.runtime.state.ttl.TtlAwareSerializer;
import org.apache.flink.runtime.state.ttl.TtlTimeProvider;

/** Converts an element to another serializer, and adds or removes the timestamp of a TTL that was switched. */
final class Migration {
    private Migration() {}

    static RowRewriter.Change of(TypeSerializer<Object> from, TypeSerializer<Object> to, TtlTimeProvider clock) {
        DataOutputSerializer out = new DataOutputSerializer(128);
        TtlAwareSerializer<Object, ?> reader = ttlAware(from);
        TtlAwareSerializer<Object, ?> writer = ttlAware(to);
        return element -> {
            out.clear();
            writer.migrateValueFromPriorSerializer(reader, () -> reader.deserialize(new DataInputDeserializer(element)),
                    out, clock);
            return out.getCopyOfBuffer();
        };
    }

    @SuppressWarnings("unchecked")
    private static TtlAwareSerializer<Object, ?> ttlAware(TypeSerializer<Object> serializer) {
        return (TtlAwareSerializer<Object, ?>) TtlAwareSerializer.wrapTtlAwareSerializer(serializer);
    }
}
