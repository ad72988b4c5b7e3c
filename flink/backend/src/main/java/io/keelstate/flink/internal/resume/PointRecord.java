package io.keelstate.flink.internal.resume;

import io.keelstate.flink.internal.cluster.Placement;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.OptionalLong;
import java.util.zip.CRC32C;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;

/**
 * Describes a stored resume point. See docs/formats/resume-point.md.
 *
 * @param start whether it is the copy of the point that the job was started from
 * @param times when this point and some earlier ones of its line were stored, newest first
 * @param pins where the pins are
 */
record PointRecord(boolean start, String jobName, Line line, long checkpoint, List<Long> times, Policy policy,
        int partitions, int metadataBytes, int metadataChecksum, List<Placement> pins) {
    /** "KSRP" */
    private static final int MAGIC = 0x4B535250;
    private static final int VERSION = 1;
    private static final int START = 1;
    private static final int HAS_PREDECESSOR = 2;
    /** A listed time is at most this part of its age before the next one. */
    private static final int TIME_RESOLUTION = 8;
    private static final int MAX_TIMES = 256;

    /**
     * The line of checkpoints that a point belongs to.
     *
     * @param origins the oldest {@link Origin#seed} of each keyed operator
     * @param predecessor the {@link Origin#job} of the checkpoint or point that the job was started from
     */
    record Line(String cluster, long incarnation, List<Long> origins, OptionalLong predecessor) {
        boolean sameAs(Line other) {
            return cluster.equals(other.cluster) && incarnation == other.incarnation
                    && !Collections.disjoint(origins, other.origins);
        }

        Line after(OptionalLong job) {
            return new Line(cluster, incarnation, origins, job);
        }
    }

    /** Puts a new time first, and thins out the old ones. */
    static List<Long> timesAfter(long now, List<Long> earlier) {
        List<Long> times = new ArrayList<>();
        // Rotation goes by these times, so they must grow also if a clock is set back.
        times.add(earlier.isEmpty() ? now : Math.max(now, earlier.get(0) + 1));
        for (int i = 0; i < earlier.size() && times.size() < MAX_TIMES; i++) {
            long kept = times.get(times.size() - 1);
            if (i + 1 == earlier.size() || kept - earlier.get(i + 1) > (times.get(0) - kept) / TIME_RESOLUTION) {
                times.add(earlier.get(i));
            }
        }
        return times;
    }

    static int checksum(byte[] bytes, int length) {
        CRC32C crc = new CRC32C();
        crc.update(bytes, 0, length);
        return (int) crc.getValue();
    }

    byte[] encode() throws IOException {
        DataOutputSerializer out = new DataOutputSerializer(512);
        out.writeInt(MAGIC);
        out.writeByte(VERSION);
        out.writeByte((start ? START : 0) | (line.predecessor.isPresent() ? HAS_PREDECESSOR : 0));
        out.writeLong(line.predecessor.orElse(0));
        writeText(out, jobName);
        writeText(out, line.cluster);
        out.writeLong(line.incarnation);
        out.writeLong(checkpoint);
        writeNumbers(out, line.origins);
        writeNumbers(out, times);
        out.writeInt(policy.keep());
        out.writeInt(policy.retainedCheckpoints());
        out.writeLong(policy.interval().toMillis());
        out.writeLong(policy.checkpointInterval().toMillis());
        out.writeLong(policy.expiry().toMillis());
        out.writeInt(partitions);
        out.writeInt(metadataBytes);
        out.writeInt(metadataChecksum);
        out.writeInt(pins.size());
        for (Placement placement : pins) {
            placement.write(out);
        }
        out.writeInt(checksum(out.getSharedBuffer(), out.length()));
        return out.getCopyOfBuffer();
    }

    static PointRecord decode(byte[] bytes) throws IOException {
        int length = bytes.length - Integer.BYTES;
        ByteBuffer whole = ByteBuffer.wrap(bytes);
        if (length <= Integer.BYTES || whole.getInt() != MAGIC || checksum(bytes, length) != whole.getInt(length)) {
            throw new IOException("Its record is damaged.");
        }
        int version = bytes[Integer.BYTES] & 0xFF;
        if (version != VERSION) {
            throw new IOException("Its record has version " + version + ", and this jar reads version " + VERSION
                    + ". Use the jar that wrote it, or a later one.");
        }
        try {
            return read(new DataInputDeserializer(bytes, Integer.BYTES + 1, length - Integer.BYTES - 1));
        } catch (IOException e) {
            throw new IOException("Its record is damaged.", e);
        }
    }

    private static PointRecord read(DataInputDeserializer in) throws IOException {
        int flags = in.readUnsignedByte();
        long tag = in.readLong();
        OptionalLong predecessor = (flags & HAS_PREDECESSOR) != 0 ? OptionalLong.of(tag) : OptionalLong.empty();
        String jobName = readText(in);
        String cluster = readText(in);
        long incarnation = in.readLong();
        long checkpoint = in.readLong();
        Line line = new Line(cluster, incarnation, readNumbers(in), predecessor);
        List<Long> times = readNumbers(in);
        Policy policy = new Policy(in.readInt(), in.readInt(), Duration.ofMillis(in.readLong()),
                Duration.ofMillis(in.readLong()), Duration.ofMillis(in.readLong()));
        int partitions = in.readInt();
        int metadataBytes = in.readInt();
        int metadataChecksum = in.readInt();
        List<Placement> pins = new ArrayList<>();
        for (int n = readCount(in, 1); n > 0; n--) {
            pins.add(Placement.read(in));
        }
        if (times.isEmpty() || metadataBytes < 0 || in.available() > 0) {
            throw new IOException("A field is out of range.");
        }
        return new PointRecord((flags & START) != 0, jobName, line, checkpoint, times, policy, partitions,
                metadataBytes, metadataChecksum, pins);
    }

    private static void writeText(DataOutputSerializer out, String text) throws IOException {
        byte[] bytes = text.getBytes(StandardCharsets.UTF_8);
        out.writeInt(bytes.length);
        out.write(bytes);
    }

    private static void writeNumbers(DataOutputSerializer out, List<Long> numbers) throws IOException {
        out.writeInt(numbers.size());
        for (long number : numbers) {
            out.writeLong(number);
        }
    }

    private static int readCount(DataInputDeserializer in, int width) throws IOException {
        int count = in.readInt();
        if (count < 0 || count > in.available() / width) {
            throw new IOException("A count is out of range.");
        }
        return count;
    }

    private static String readText(DataInputDeserializer in) throws IOException {
        byte[] bytes = new byte[readCount(in, 1)];
        in.readFully(bytes);
        return new String(bytes, StandardCharsets.UTF_8);
    }

    private static List<Long> readNumbers(DataInputDeserializer in) throws IOException {
        List<Long> numbers = new ArrayList<>();
        for (int n = readCount(in, Long.BYTES); n > 0; n--) {
            numbers.add(in.readLong());
        }
        return numbers;
    }
}
