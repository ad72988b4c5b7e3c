package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.io.IOException;
import java.util.List;
import javax.annotation.Nullable;

/** Ordered rows by key group, in files that need not survive the process. One thread writes, and any may read. */
interface Disk {
    /** Makes empty disks. */
    interface Opener {
        /** Finds what would make {@link #open} fail, as far as that takes no work. */
        void check() throws Unusable;

        /** Deletes what dead processes have left. */
        void tidy();

        /** The most bytes that all disks of the slot may take now, given what they have. */
        long limit(long used);

        Disk open() throws Unusable;

        /** Says that the state needs more than a limit. */
        Unusable full(long limit);

        /** Says what a failure of an open disk means. */
        Unusable explain(Throwable failure);
    }

    @Nullable
    byte[] get(int group, byte[] key) throws IOException;

    /** The first rows of [from, end). Only the first row may exceed maxBytes. */
    Page page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly) throws IOException;

    /** A null value deletes. */
    void write(int group, List<Row> rows) throws IOException;

    /** Deletes the key groups from first to last, and returns when their space is free. */
    void drop(int first, int last) throws IOException;

    /** Gives back memory that the other disks of the slot need. Call it about once a second. */
    void tend() throws IOException;

    /** The size of its files. */
    long bytes();

    /** Makes a write or drop that waits fail. Only {@link #close} may follow. */
    void interrupt();

    /** Deletes the files. No other call may be under way. */
    void close();
}
