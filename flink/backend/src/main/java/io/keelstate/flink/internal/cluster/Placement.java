package io.keelstate.flink.internal.cluster;

import java.io.DataInput;
import java.io.DataOutput;
import java.io.IOException;
import java.util.Arrays;
import javax.annotation.Nullable;
import org.apache.flink.runtime.state.KeyGroupRange;

/** Where the partitions of a range of Flink key groups are. */
public final class Placement {
    private static final int MAX_KEY_GROUPS = 1 << 15;

    /** The job and operator that first had a key group. They decide its partition, through every restore. */
    public record Lineage(long id, int maxParallelism) {}

    private final String keyspace;
    private final String application;
    private final KeyGroupRange range;
    private final Lineage[] lineages;

    public Placement(String keyspace, String application, KeyGroupRange range, @Nullable Lineage lineage) {
        this.keyspace = keyspace;
        this.application = application;
        this.range = range;
        lineages = new Lineage[range.getNumberOfKeyGroups()];
        Arrays.fill(lineages, lineage);
    }

    /** Returns this placement with the other's partitions for the key groups that both have. */
    public Placement continuing(Placement other) {
        Placement next = new Placement(keyspace, application, range, null);
        for (int group : range) {
            next.lineages[group - range.getStartKeyGroup()] = (other.range.contains(group) ? other : this).lineage(group);
        }
        return next;
    }

    /** The part of it in a range that lies within its own. */
    Placement within(KeyGroupRange part) {
        return new Placement(keyspace, application, part, null).continuing(this);
    }

    public String keyspace() {
        return keyspace;
    }

    public String application() {
        return application;
    }

    public KeyGroupRange range() {
        return range;
    }

    public Lineage lineage(int group) {
        return lineages[group - range.getStartKeyGroup()];
    }

    public void write(DataOutput out) throws IOException {
        out.writeUTF(keyspace);
        out.writeUTF(application);
        out.writeInt(range.getStartKeyGroup());
        out.writeInt(lineages.length);
        for (int start = 0, end = 0; start < lineages.length; start = end) {
            while (end < lineages.length && lineages[end].equals(lineages[start])) {
                end++;
            }
            out.writeInt(end - start);
            out.writeLong(lineages[start].id);
            out.writeInt(lineages[start].maxParallelism);
        }
    }

    public static Placement read(DataInput in) throws IOException {
        String keyspace = in.readUTF();
        String application = in.readUTF();
        int first = in.readInt();
        int count = in.readInt();
        if (first < 0 || count < 1 || (long) first + count > MAX_KEY_GROUPS) {
            throw new IOException("Its key groups are out of range.");
        }
        Placement placement = new Placement(keyspace, application, KeyGroupRange.of(first, first + count - 1), null);
        for (int start = 0; start < count; ) {
            int length = in.readInt();
            Lineage lineage = new Lineage(in.readLong(), in.readInt());
            if (length < 1 || length > count - start || lineage.maxParallelism < 1) {
                throw new IOException("Its lineages do not match its key groups.");
            }
            Arrays.fill(placement.lineages, start, start + length, lineage);
            start += length;
        }
        return placement;
    }
}
