package io.keelstate.flink.internal.disk;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import io.keelstate.flink.internal.cache.RowKeys;
import io.keelstate.flink.internal.cache.RowSource;
import io.keelstate.flink.internal.disk.Copy.Part;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import javax.annotation.Nullable;

/** Moves the cursors of a copy with pages from the cluster, those of the most read key groups first. */
final class Filler {
    private static final int PARALLEL = 2;
    private static final int PAGE_ROWS = 10_000;
    /** A page that holds up a write-back for so long is given up. */
    private static final long PATIENCE_NANOS = TimeUnit.SECONDS.toNanos(2);
    /** Each halves the pages and doubles the patience, so that a slow cluster fills the copy too. */
    private static final int MAX_SETBACKS = 3;

    /** What a filler needs of its tier. The tier's lock guards all of the filler. */
    interface Host {
        /** Runs a step on the tier's thread, unless the copy has been given up by then. */
        void later(Copy copy, Step step);

        /** The write-backs that the cluster has not acknowledged, oldest first. */
        Collection<WriteBack> unstored();

        boolean hasRoom();

        /** Notes that about so many bytes have gone to the disk. */
        void grown(long bytes) throws IOException;

        long nanos();
    }

    /** Work that may break the copy. */
    interface Step {
        void run() throws IOException;
    }

    /** A page that is being read, and the write-backs that it may lack. */
    private record Fetch(long begun, List<WriteBack> newer) {}

    private final Host host;
    private final Copy copy;
    private final RowSource source;
    private final int pageBytes;
    private final Pace.Member pace;
    private final Map<Part, Fetch> fetches = new HashMap<>();
    /** The turns that it waits for or has. */
    private int turns;
    private int setbacks;

    Filler(Host host, Copy copy, RowSource source, int pageBytes, Pace shared) {
        this.host = host;
        this.copy = copy;
        this.source = source;
        this.pageBytes = pageBytes;
        pace = shared.join(() -> host.later(copy, this::fetch));
    }

    /** Reads more pages if it may. */
    void proceed() {
        while (turns < PARALLEL && next() != null) {
            turns++;
            pace.ask();
        }
    }

    /** A key group that is begun is finished first, unless another is read much more. */
    @Nullable
    private Part next() {
        if (!host.hasRoom()) {
            return null;
        }
        Part best = null;
        long most = -1;
        for (Part part : copy.parts) {
            long urgency = part.isBegun() ? 2 * part.reads + 16 : part.reads;
            if (urgency > most && !part.isWhole() && !fetches.containsKey(part)) {
                best = part;
                most = urgency;
            }
        }
        return best;
    }

    private void fetch() {
        Part part = next();
        if (part == null) {
            endTurn();
            return;
        }
        Fetch fetch = new Fetch(host.nanos(), new ArrayList<>());
        fetches.put(part, fetch);
        host.unstored().forEach(writeBack -> note(part, fetch, writeBack));
        source.page(part.group, part.cursor, RowKeys.END, PAGE_ROWS, Math.max(1, pageBytes >> setbacks), false)
                .whenComplete((page, failure) -> host.later(copy, () -> arrived(part, fetch, page)));
    }

    /** Call it for each new write-back. */
    void note(WriteBack writeBack) {
        fetches.forEach((part, fetch) -> note(part, fetch, writeBack));
    }

    private static void note(Part part, Fetch fetch, WriteBack writeBack) {
        if (writeBack.rows.containsKey(part.group)) {
            writeBack.hold();
            fetch.newer.add(writeBack);
        }
    }

    /** After a failure it waits for the next call of proceed. One that lasts is met by the task's own calls. */
    private void arrived(Part part, Fetch fetch, @Nullable Page page) throws IOException {
        if (fetches.get(part) == fetch) {
            if (page != null) {
                List<List<Row>> newer = fetch.newer.stream().map(writeBack -> writeBack.rows.get(part.group)).toList();
                copy.extend(part, page, newer);
                if (setbacks > 0 && host.nanos() - fetch.begun < PATIENCE_NANOS / 4) {
                    setbacks--;
                }
            }
            abandon(part);
        }
        endTurn();
        if (page != null) {
            host.grown(DiskTier.bytesOf(page.rows()));
            proceed();
        }
    }

    private void endTurn() {
        turns--;
        pace.endTurn();
    }

    /** Ignores the page that is being read for a key group, if there is one. */
    void abandon(Part part) {
        Fetch fetch = fetches.remove(part);
        if (fetch != null) {
            fetch.newer.forEach(WriteBack::release);
            fetch.newer.clear();
        }
    }

    void abandonSlowPages() {
        Map.copyOf(fetches).forEach((part, fetch) -> {
            if (!fetch.newer.isEmpty() && host.nanos() - fetch.begun > PATIENCE_NANOS << setbacks) {
                abandon(part);
                setbacks = Math.min(setbacks + 1, MAX_SETBACKS);
            }
        });
    }

    void close() {
        List.copyOf(fetches.keySet()).forEach(this::abandon);
        pace.leave();
    }
}
