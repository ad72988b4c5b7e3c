package io.keelstate.flink.internal.cache;

import io.keelstate.client.Page;
import io.keelstate.client.Row;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.concurrent.CompletableFuture;
import javax.annotation.concurrent.GuardedBy;

/**
 * Reads key groups from start to end in the background. After a restore it fills the cache. Where reads often find
 * nothing, it reads the keys for the group's filter, so that new keys are no misses. The cache's lock guards it.
 */
final class Surveyor {
    private static final int PARALLEL = 2;
    private static final int PAGE_ROWS = 4096;
    private static final int PAGE_BYTES = 512 << 10;
    /** A survey waits for this many reads that found nothing, and for one per so many rows of the last survey. */
    private static final int VAIN_READS = 16;
    private static final int ROWS_PER_VAIN_READ = 16;

    private record Job(Group group, boolean warming) {}

    private final Cache cache;
    @GuardedBy("cache")
    private final Deque<Job> jobs = new ArrayDeque<>();
    @GuardedBy("cache")
    private int running;
    /** The key groups that warming has to read, those that it has read whole, and the bytes that it has read. */
    @GuardedBy("cache")
    private int coldGroups;
    @GuardedBy("cache")
    private int warmGroups;
    @GuardedBy("cache")
    private long warmBytes;

    Surveyor(Cache cache) {
        this.cache = cache;
    }

    void warmUp() {
        synchronized (cache) {
            for (Group group : cache.rows.groups) {
                coldGroups += group.isSurveyed() ? 0 : 1;
                begin(group, true);
            }
        }
    }

    /** Once the first key groups show that the state does not fit, a store that can keep a copy takes over. */
    @GuardedBy("cache")
    private boolean isWarmEnough() {
        long limit = cache.limit();
        boolean tooLarge = warmBytes > limit / 8 && warmBytes / (warmGroups + PARALLEL) * coldGroups > limit;
        return tooLarge && cache.outgrown() || cache.rows.blocks.bytes > limit / 4 * 3;
    }

    void readInVain(Group group) {
        synchronized (cache) {
            if (++group.vainReads > VAIN_READS + group.surveyedRows / ROWS_PER_VAIN_READ) {
                group.vainReads = 0;
                begin(group, false);
            }
        }
    }

    @GuardedBy("cache")
    private void begin(Group group, boolean warming) {
        if (!group.surveying && !group.isSurveyed()) {
            group.surveying = true;
            group.surveyedRows = 0;
            jobs.add(new Job(group, warming));
            dispatch();
        }
    }

    @GuardedBy("cache")
    private void dispatch() {
        while (running < PARALLEL && !jobs.isEmpty()) {
            Job job = jobs.remove();
            if (job.warming && isWarmEnough()) {
                job.group.surveying = false;
            } else {
                read(job);
            }
        }
    }

    @GuardedBy("cache")
    private void read(Job job) {
        Group group = job.group;
        if (group.filter == null) {
            group.filter = new CellFilter();
        }
        CellFilter filter = group.filter;
        Miss range = new Miss(group, group.surveyed, RowKeys.END, PAGE_ROWS);
        range.acknowledged = cache.acknowledged();
        running++;
        int bytes = cache.pageBytes(PAGE_BYTES);
        // A store may read its disk within the call, so that is made outside the cache's lock.
        CompletableFuture.completedFuture(null).thenComposeAsync(
                nothing -> cache.store.page(group.id, range.from, RowKeys.END, PAGE_ROWS, bytes, !job.warming),
                cache.upkeep)
                .whenCompleteAsync((page, error) -> {
                    synchronized (cache) {
                        running--;
                        // A failure that lasts is met by the task's own reads and writes.
                        if (error == null && group.filter == filter && take(job, range, page)) {
                            jobs.addFirst(job);
                        } else {
                            group.surveying = false;
                        }
                        dispatch();
                        cache.makeRoom();
                    }
                }, cache.upkeep);
    }

    /** Returns whether the survey goes on. */
    @GuardedBy("cache")
    private boolean take(Job job, Miss range, Page page) {
        Group group = job.group;
        group.surveyedRows += page.rows().size();
        if (!job.warming || !cache.install(range, page)) {
            for (Row row : page.rows()) {
                cache.rows.blocks.remember(group, CellFilter.hash(row.key(), 0, RowKeys.cellEnd(row.key())), cache.maxFilterBytes());
                if (group.filter == null) {
                    return false;
                }
            }
        }
        group.surveyed = page.next() != null ? page.next() : RowKeys.END;
        if (job.warming) {
            warmBytes += page.rows().stream().mapToLong(Block::sizeOf).sum();
            warmGroups += group.isSurveyed() ? 1 : 0;
        }
        return !group.isSurveyed();
    }
}
