package io.keelstate.flink.internal.cluster;

import java.io.IOException;
import java.util.BitSet;
import org.apache.flink.core.memory.DataInputDeserializer;
import org.apache.flink.core.memory.DataOutputSerializer;
import org.apache.flink.runtime.state.KeyGroupRange;

/**
 * What the name of a mark's file says: all that a release needs.
 *
 * @param groups the key groups that may have the mark
 */
public record MarkFile(Mark mark, BitSet groups) {
    /** A mark that may be in all its key groups. */
    public static MarkFile of(Mark mark) {
        KeyGroupRange range = mark.placement().range();
        BitSet all = new BitSet();
        all.set(range.getStartKeyGroup(), range.getEndKeyGroup() + 1);
        return new MarkFile(mark, all);
    }

    public MarkFile inCluster(String clusterId) {
        return new MarkFile(new Mark(clusterId, mark.id(), mark.placement()), groups);
    }

    /** Release 4 ignores what follows the mark. */
    byte[] encode() throws IOException {
        DataOutputSerializer out = new DataOutputSerializer(128);
        mark.write(out);
        if (!equals(of(mark))) {
            GroupSets.write(out, groups, mark.placement().range().getStartKeyGroup());
        }
        return out.getCopyOfBuffer();
    }

    static MarkFile decode(byte[] bytes) throws IOException {
        DataInputDeserializer in = new DataInputDeserializer(bytes);
        Mark mark = Mark.read(in);
        return in.available() == 0 ? of(mark) : new MarkFile(mark, GroupSets.read(in, mark.placement().range()));
    }
}
