package io.keelstate.flink.internal.snapshot;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;

/** Keeps the bytes that a deserializer reads, so that they can be stored as they are. */
final class Recorder extends InputStream {
    private final InputStream in;
    private final ByteArrayOutputStream read = new ByteArrayOutputStream();

    Recorder(InputStream in) {
        this.in = in;
    }

    /** What has been read since the last call. */
    byte[] take() {
        byte[] bytes = read.toByteArray();
        read.reset();
        return bytes;
    }

    @Override
    public int read() throws IOException {
        int b = in.read();
        if (b >= 0) {
            read.write(b);
        }
        return b;
    }

    @Override
    public int read(byte[] buffer, int offset, int length) throws IOException {
        int count = in.read(buffer, offset, length);
        read.write(buffer, offset, Math.max(0, count));
        return count;
    }
}
