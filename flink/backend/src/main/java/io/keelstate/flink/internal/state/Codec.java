package io.keelstate.flink.internal.state;

import io.keelstate.flink.internal.cache.Lists;
import io.keelstate.flink.internal.cache.RowKeys;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;
import org.apache.flink.util.FlinkRuntimeException;

/** A serializer with its buffers, for one thread. The bytes are those of Flink's canonical savepoints. */
public final class Codec<T> {
    private final TypeSerializer<T> serializer;
    private final DataOutputSerializer out = new DataOutputSerializer(128);
    private final DataInputDeserializer in = new DataInputDeserializer();

    public Codec(TypeSerializer<T> serializer) {
        this.serializer = serializer;
    }

    /** Null stays null. */
    @Nullable
    public byte[] write(@Nullable T value) {
        if (value == null) {
            return null;
        }
        out.clear();
        serialize(value);
        return out.getCopyOfBuffer();
    }

    public byte[] writeAfter(byte[] head, T value) {
        out.clear();
        serialize(value);
        return RowKeys.concat(head, out.getSharedBuffer(), out.length());
    }

    public byte[] writeMapValue(@Nullable T value) {
        out.clear();
        writeByte(value == null ? 1 : 0);
        if (value != null) {
            serialize(value);
        }
        return out.getCopyOfBuffer();
    }

    /** Returns null for no elements. */
    @Nullable
    public byte[] writeList(List<T> elements) {
        out.clear();
        boolean first = true;
        for (T element : Objects.requireNonNull(elements, "The list of values must not be null.")) {
            if (!first) {
                writeByte(Lists.DELIMITER);
            }
            first = false;
            serialize(Objects.requireNonNull(element, "A ListState cannot hold null."));
        }
        return first ? null : out.getCopyOfBuffer();
    }

    /** Null stays null. */
    @Nullable
    public T read(@Nullable byte[] bytes, int from) {
        if (bytes == null) {
            return null;
        }
        in.setBuffer(bytes, from, bytes.length - from);
        return deserialize();
    }

    @Nullable
    public T readMapValue(@Nullable byte[] bytes) {
        return bytes == null || bytes[0] != 0 ? null : read(bytes, 1);
    }

    /** Null stays null. */
    @Nullable
    public List<T> readList(@Nullable byte[] bytes) {
        if (bytes == null) {
            return null;
        }
        List<T> elements = new ArrayList<>();
        for (in.setBuffer(bytes); in.available() > 0; in.skipBytes(1)) {
            elements.add(deserialize());
        }
        return elements;
    }

    private void writeByte(int b) {
        try {
            out.write(b);
        } catch (IOException e) {
            throw new FlinkRuntimeException("A state value is too large to serialize.", e);
        }
    }

    private void serialize(T value) {
        try {
            serializer.serialize(value, out);
        } catch (IOException e) {
            throw new FlinkRuntimeException("Could not serialize state with " + serializer.getClass().getName() + ".", e);
        }
    }

    private T deserialize() {
        try {
            return serializer.deserialize(in);
        } catch (IOException e) {
            throw new FlinkRuntimeException("Could not deserialize state with " + serializer.getClass().getName() + ".", e);
        }
    }
}
