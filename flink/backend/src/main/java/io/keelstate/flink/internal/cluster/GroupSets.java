package io.keelstate.flink.internal.cluster;

import java.io.DataOutput;
import java.io.IOException;
import java.util.BitSet;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.runtime.state.KeyGroupRange;

/** The stored form of a set of key groups within a range. */
public final class GroupSets {
    private GroupSets() {}

    public static void write(DataOutput out, BitSet groups, int first) throws IOException {
        byte[] bits = groups.get(first, Math.max(first, groups.length())).toByteArray();
        out.writeInt(bits.length);
        out.write(bits);
    }

    public static BitSet read(DataInputDeserializer in, KeyGroupRange range) throws IOException {
        int length = in.readInt();
        byte[] bits = new byte[Math.max(0, Math.min(length, in.available()))];
        in.readFully(bits);
        BitSet offsets = BitSet.valueOf(bits);
        if (bits.length != length || offsets.length() > range.getNumberOfKeyGroups()) {
            throw new IOException("A set of key groups is out of range.");
        }
        BitSet groups = new BitSet();
        offsets.stream().map(range::getKeyGroupId).forEach(groups::set);
        return groups;
    }
}
