package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A directory whose disks run full or break after a few calls. It is for tests that write too little for RocksDB to
 * have files; DiskTierTest does it to real ones.
 */
public final class FailingDisks {
    public static final Path DIRECTORY = Path.of("target", "failing-disks").toAbsolutePath();
    private static final AtomicInteger OPENED = new AtomicInteger();
    private static final AtomicInteger FULL = new AtomicInteger();
    private static final AtomicInteger DAMAGED = new AtomicInteger();

    static {
        try {
            Files.createDirectories(DIRECTORY);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
        SlotDisks.wrapper = (dir, disk) -> dir.equals(DIRECTORY) ? new Failing(disk, OPENED.getAndIncrement()) : disk;
    }

    private FailingDisks() {}

    /** Whether both kinds of failure have happened in this process. */
    public static boolean haveFailed() {
        return FULL.get() > 0 && DAMAGED.get() > 0;
    }

    private record Failing(Disk disk, boolean runsFull, AtomicInteger callsLeft) implements Disk {
        Failing(Disk disk, int number) {
            this(disk, number % 2 == 0, new AtomicInteger(2 + number * 37 % (number % 4 < 2 ? 11 : 200)));
        }

        private void count(boolean writes) throws IOException {
            if (callsLeft.decrementAndGet() < 0 && (writes || !runsFull)) {
                (runsFull ? FULL : DAMAGED).incrementAndGet();
                throw new IOException(runsFull ? "No space left on device" : "block checksum mismatch");
            }
        }

        @Override
        public byte[] get(int group, byte[] key) throws IOException {
            count(false);
            return disk.get(group, key);
        }

        @Override
        public Page page(int group, byte[] from, byte[] end, int maxRows, int maxBytes, boolean keysOnly)
                throws IOException {
            count(false);
            return disk.page(group, from, end, maxRows, maxBytes, keysOnly);
        }

        @Override
        public void write(int group, List<Row> rows) throws IOException {
            count(true);
            disk.write(group, rows);
        }

        @Override
        public void drop(int first, int last) throws IOException {
            disk.drop(first, last);
        }

        @Override
        public void tend() throws IOException {
            disk.tend();
        }

        @Override
        public long bytes() {
            return disk.bytes();
        }

        @Override
        public void interrupt() {
            disk.interrupt();
        }

        @Override
        public void close() {
            disk.close();
        }
    }
}
