package io.keelstate.flink.internal.disk;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.disk.Copy.Part;
import java.io.IOException;
import java.util.ArrayDeque;
import java.util.Collection;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.RejectedExecutionException;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Opens a tier's copy, keeps it current and within its space, and replaces it when it breaks. Its monitor is the tier's
 * lock. Only the tier's thread takes that, and whoever closes the tier.
 */
final class Keeper implements Filler.Host {
    private static final Logger LOG = LoggerFactory.getLogger(Keeper.class);

    final Space space;
    private final DiskTier.Parts parts;

    /** Null while there is none. Readers may still use one that has been closed; it then answers nothing. */
    @Nullable
    volatile Copy copy;
    volatile Status status = Status.NOT_NEEDED;
    private volatile boolean closed;

    @GuardedBy("this")
    private final Queue<WriteBack> unstored = new ArrayDeque<>();
    @GuardedBy("this")
    private final Backoff reopening;
    @GuardedBy("this")
    private final Backoff refilling;
    @GuardedBy("this")
    @Nullable
    private Filler filler;
    /** 0 until the copy is wanted. */
    @GuardedBy("this")
    private int pageBytes;

    Keeper(DiskTier.Parts parts) {
        this.parts = parts;
        space = new Space(parts.slotBytes());
        reopening = new Backoff(parts.nanos());
        refilling = new Backoff(parts.nanos());
        try {
            parts.disks().check();
        } catch (Unusable why) {
            report(why);
        }
        run(parts.disks()::tidy);
    }

    private void run(Runnable work) {
        try {
            parts.thread().execute(() -> {
                synchronized (this) {
                    if (!closed) {
                        work.run();
                    }
                }
            });
        } catch (RejectedExecutionException ended) {
            closed = true;
        }
    }

    @Override
    public void later(Copy of, Filler.Step step) {
        run(() -> attempt(of, step));
    }

    /** Whatever stops a step may have left the copy behind the cluster, so nobody may read it again. */
    private synchronized void attempt(@Nullable Copy of, Filler.Step step) {
        if (of == null || of != copy) {
            return;
        }
        try {
            step.run();
        } catch (IOException | RuntimeException | Error failure) {
            Unusable why = parts.disks().explain(failure); // while the files still fill the disk
            discard();
            reopening.setBack();
            if (!closed) {
                report(why);
            }
        }
    }

    /** A read has failed. Any thread may call it. */
    void broken(Copy of, IOException failure) {
        later(of, () -> {
            throw failure;
        });
    }

    private void report(Unusable why) {
        parts.warnings().accept(why);
        status = why.status;
    }

    /** Every write-back that {@link #write} has not got must be in the cluster by now. */
    void start(int bytesOfPage) {
        run(() -> begin(bytesOfPage));
    }

    private synchronized void begin(int bytesOfPage) {
        pageBytes = bytesOfPage;
        maintain();
    }

    /** Call it about once a second. */
    void tick() {
        run(this::maintain);
    }

    private synchronized void maintain() {
        if (copy == null && pageBytes > 0 && reopening.isOver()) {
            open();
        }
        attempt(copy, this::tend);
    }

    private synchronized void tend() throws IOException {
        requireNonNull(filler).abandonSlowPages();
        requireNonNull(copy).tend();
        keepWithinSpace();
        filler.proceed();
    }

    @GuardedBy("this")
    private void open() {
        try {
            Copy opened = new Copy(parts.disks().open(), parts.groups().getStartKeyGroup(),
                    parts.groups().getNumberOfKeyGroups(), parts.cluster()::isUnused);
            filler = new Filler(this, opened, parts.pages(), pageBytes, parts.pace());
            if (status != Status.NOT_NEEDED) {
                LOG.info("A disk tier that could not be used has been started again.");
            }
            status = Status.IN_USE;
            copy = opened;
        } catch (Unusable why) {
            reopening.setBack();
            report(why);
        }
    }

    void write(WriteBack writeBack) {
        run(() -> take(writeBack));
    }

    private synchronized void take(WriteBack writeBack) {
        unstored.add(writeBack);
        attempt(copy, () -> writeToCopy(writeBack));
        writeBack.stored.whenComplete((nothing, failure) -> run(this::forgetStored));
    }

    private synchronized void writeToCopy(WriteBack writeBack) throws IOException {
        requireNonNull(filler).note(writeBack);
        // A write-back may be large against the headroom, so the space is checked after each key group.
        for (var group : writeBack.rows.entrySet()) {
            requireNonNull(copy).write(group.getKey(), group.getValue());
            grown(DiskTier.bytesOf(group.getValue()));
        }
    }

    /** Only the oldest ones go. Without a newer one, an older one would undo its writes in a page. */
    private synchronized void forgetStored() {
        while (!unstored.isEmpty() && unstored.element().stored.isDone()) {
            unstored.remove().release();
        }
    }

    @Override
    public synchronized Collection<WriteBack> unstored() {
        forgetStored();
        return unstored;
    }

    @Override
    public synchronized boolean hasRoom() {
        return space.hasRoomToFill() && refilling.isOver();
    }

    @Override
    public synchronized void grown(long bytes) throws IOException {
        if (space.grown(bytes)) {
            keepWithinSpace();
        }
    }

    @Override
    public long nanos() {
        return parts.nanos().getAsLong();
    }

    @GuardedBy("this")
    private void keepWithinSpace() throws IOException {
        space.measured(requireNonNull(copy).bytes(), parts.disks());
        List<Part> dropped = copy.leastRead(space.excess());
        if (!dropped.isEmpty()) {
            dropped.forEach(requireNonNull(filler)::abandon);
            copy.drop(dropped);
            space.measured(copy.bytes(), parts.disks());
            refilling.setBack();
        }
        if (hasRoom() || copy.parts.stream().allMatch(Part::isWhole)) {
            status = Status.IN_USE;
        } else if (status != Status.FULL) {
            report(parts.disks().full(space.limit()));
        }
    }

    @GuardedBy("this")
    private void discard() {
        Copy old = copy;
        if (old != null) {
            copy = null;
            requireNonNull(filler).close();
            filler = null;
            old.close();
            space.measured(0, parts.disks());
        }
    }

    /** It returns when the managed memory is free. */
    void close() {
        closed = true;
        Copy current = copy;
        if (current != null) {
            current.interrupt();
        }
        synchronized (this) {
            discard();
        }
    }
}
