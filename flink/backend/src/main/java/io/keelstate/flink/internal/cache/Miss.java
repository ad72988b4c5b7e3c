package io.keelstate.flink.internal.cache;

import javax.annotation.Nullable;

/** Says what an operation needs from the store before it can go on. */
final class Miss extends Exception {
    private static final long serialVersionUID = 1L;

    final transient Group group;
    final byte[] from;
    /** Null for the one key. */
    @Nullable
    final byte[] end;
    final int maxRows;
    /** The newest acknowledged write-back before the read was sent. */
    long acknowledged;
    /** The operation needs only the first key. */
    boolean ahead;

    Miss(Group group, byte[] from, @Nullable byte[] end, int maxRows) {
        super(null, null, false, false);
        this.group = group;
        this.from = from;
        this.end = end;
        this.maxRows = maxRows;
    }
}
