package io.keelstate.flink.internal.snapshot;

import io.keelstate.flink.internal.cluster.GroupSets;
import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.Marked;
import io.keelstate.flink.internal.state.Kind;
import io.keelstate.flink.internal.state.Schema;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.zip.CRC32C;
import javax.annotation.Nullable;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;
import org.apache.flink.runtime.state.KeyGroupRange;

/**
 * All that a checkpoint keeps of one subtask's keyed state outside the cluster. See docs/formats/flink-state.md.
 *
 * @param sequence above the number of every list segment
 */
public record Manifest(Marked marked, long sequence, byte[] keySerializer, List<Schema> schemas) {
    /** "KSFM" */
    private static final int MAGIC = 0x4B53464D;
    private static final int FIRST_VERSION = 1;
    /** A jar that knows only the first would take the stubs of long keys for rows. Other checkpoints keep the first. */
    private static final int LONG_KEYS_VERSION = 2;
    private static final List<Kind> KINDS = List.of(Kind.VALUE, Kind.LIST, Kind.MAP, Kind.TIMERS);

    public static byte[] describe(TypeSerializer<?> keys) throws IOException {
        DataOutputSerializer out = new DataOutputSerializer(128);
        TypeSerializerSnapshot.writeVersionedSnapshot(out, keys.snapshotConfiguration());
        return out.getCopyOfBuffer();
    }

    public <K> TypeSerializerSnapshot<K> keys(ClassLoader classLoader) throws IOException {
        return TypeSerializerSnapshot.readVersionedSnapshot(new DataInputDeserializer(keySerializer), classLoader);
    }

    public byte[] encode() throws IOException {
        DataOutputSerializer out = new DataOutputSerializer(1024);
        out.writeInt(MAGIC);
        out.writeByte(marked.withLongKeys().isEmpty() ? FIRST_VERSION : LONG_KEYS_VERSION);
        marked.mark().write(out);
        out.writeLong(sequence);
        int first = marked.mark().placement().range().getStartKeyGroup();
        GroupSets.write(out, marked.used(), first);
        if (!marked.withLongKeys().isEmpty()) {
            GroupSets.write(out, marked.withLongKeys(), first);
        }
        out.writeInt(marked.groups().values().stream().mapToInt(Map::size).sum());
        for (Map.Entry<Integer, Map<ByteBuffer, Integer>> group : marked.groups().entrySet()) {
            for (Map.Entry<ByteBuffer, Integer> large : new TreeMap<>(group.getValue()).entrySet()) {
                out.writeInt(group.getKey());
                writeBytes(out, large.getKey().array());
                out.writeInt(large.getValue());
            }
        }
        writeBytes(out, keySerializer);
        out.writeInt(schemas.size());
        for (Schema schema : schemas) {
            out.writeUTF(schema.name());
            out.writeByte(KINDS.indexOf(schema.kind()));
            GroupSets.write(out, schema.groups(), first);
            out.writeInt(schema.version());
            writeBytes(out, schema.bytes());
        }
        out.writeInt(checksum(out.getSharedBuffer(), out.length()));
        return out.getCopyOfBuffer();
    }

    /** Whether the bytes are a manifest of any version, and not the metadata of another backend. */
    static boolean isOne(byte[] bytes) {
        return bytes.length >= Integer.BYTES && ByteBuffer.wrap(bytes).getInt() == MAGIC;
    }

    public static Manifest decode(byte[] bytes) throws IOException {
        int length = bytes.length - Integer.BYTES;
        if (!isOne(bytes) || length <= Integer.BYTES || checksum(bytes, length) != ByteBuffer.wrap(bytes).getInt(length)) {
            throw damaged(null);
        }
        int version = bytes[Integer.BYTES] & 0xFF;
        if (version < FIRST_VERSION || version > LONG_KEYS_VERSION) {
            throw new IOException("The checkpoint has version " + version
                    + " of Keelstate's format, and this jar reads "
                    + "up to version " + LONG_KEYS_VERSION + ". Use the jar that wrote it, or a later one.");
        }
        try {
            return read(new DataInputDeserializer(bytes, Integer.BYTES + 1, length - Integer.BYTES - 1), version);
        } catch (IOException e) {
            throw damaged(e);
        }
    }

    private static IOException damaged(@Nullable Throwable cause) {
        return new IOException("Keelstate's part of the checkpoint's metadata is damaged. Restore another checkpoint or a savepoint.", cause);
    }

    private static Manifest read(DataInputDeserializer in, int version) throws IOException {
        Mark mark = Mark.read(in);
        long sequence = in.readLong();
        KeyGroupRange range = mark.placement().range();
        SortedMap<Integer, Map<ByteBuffer, Integer>> groups = new TreeMap<>();
        GroupSets.read(in, range).stream().forEach(group -> groups.put(group, new HashMap<>()));
        BitSet withLongKeys = version == LONG_KEYS_VERSION ? GroupSets.read(in, range) : new BitSet();
        require(withLongKeys.stream().allMatch(groups::containsKey));
        for (int n = in.readInt(); n > 0; n--) {
            Map<ByteBuffer, Integer> large = groups.get(in.readInt());
            if (large == null) {
                throw new IOException("A large value is in a key group that has no rows.");
            }
            large.put(ByteBuffer.wrap(readBytes(in)), in.readInt());
        }
        byte[] keySerializer = readBytes(in);
        List<Schema> schemas = new ArrayList<>();
        for (int n = in.readInt(); n > 0; n--) {
            String name = in.readUTF();
            int kind = in.readUnsignedByte();
            require(kind < KINDS.size());
            BitSet written = GroupSets.read(in, range);
            schemas.add(new Schema(name, KINDS.get(kind), in.readInt(), readBytes(in), written));
        }
        require(in.available() == 0);
        return new Manifest(new Marked(mark, groups, withLongKeys), sequence, keySerializer, schemas);
    }

    private static void require(boolean holds) throws IOException {
        if (!holds) {
            throw new IOException("A field is out of range.");
        }
    }

    private static int checksum(byte[] bytes, int length) {
        CRC32C crc = new CRC32C();
        crc.update(bytes, 0, length);
        return (int) crc.getValue();
    }

    private static void writeBytes(DataOutputSerializer out, byte[] bytes) throws IOException {
        out.writeInt(bytes.length);
        out.write(bytes);
    }

    private static byte[] readBytes(DataInputDeserializer in) throws IOException {
        int length = in.readInt();
        require(length >= 0 && length <= in.available());
        byte[] bytes = new byte[length];
        in.readFully(bytes);
        return bytes;
    }
}
