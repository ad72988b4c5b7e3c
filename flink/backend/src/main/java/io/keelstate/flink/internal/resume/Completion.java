package io.keelstate.flink.internal.resume;

import io.keelstate.client.Holder;
import io.keelstate.flink.internal.cluster.Application;
import io.keelstate.flink.internal.cluster.Notice;
import io.keelstate.flink.internal.cluster.Notices;
import io.keelstate.flink.internal.snapshot.Manifest;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.BooleanSupplier;
import org.apache.flink.api.common.JobID;

/**
 * Learns from the tasks' notices whether a checkpoint has completed. Flink finalizes a checkpoint before it adds it to
 * its store, which can fail, and tells its storage nothing more. One thread at a time uses it.
 */
final class Completion {
    /** One task that hears of the completion is enough, but some may be busy. */
    private static final int BOARDS = 4;
    private static final long FIRST_PAUSE_MS = 5;
    private static final long LONGEST_PAUSE_MS = 1000;

    private final JobID job;
    /** Listing the boards reads those of all jobs, so these are used until they close. */
    private List<Holder<Integer>> boards = List.of();

    Completion(JobID job) {
        this.job = job;
    }

    /**
     * Returns the job's name once a task reports the checkpoint with one of the marks as completed. It is empty if the
     * tasks have ended, a later checkpoint has completed, or the caller has given up.
     */
    Optional<String> await(PointStore store, Application notices, long checkpoint, Set<String> marks,
            BooleanSupplier givenUp) throws IOException, InterruptedException {
        boolean listed = false;
        for (long pause = FIRST_PAUSE_MS; ; pause = Math.min(2 * pause, LONGEST_PAUSE_MS)) {
            boolean pending = false;
            for (Notices.Board board : Notices.read(store.connection(), notices, boards)) {
                Optional<Notice> own = noticeOf(board, checkpoint, marks);
                if (own.isPresent() && board.completed() == checkpoint) {
                    return own.map(notice -> notice.source().jobName());
                } else if (board.completed() > checkpoint) {
                    return Optional.empty();
                }
                pending |= own.isPresent();
            }
            if (givenUp.getAsBoolean() || listed && boards.isEmpty()) {
                return Optional.empty();
            } else if (listed || pending) {
                Thread.sleep(pause);
            }
            // A notice can arrive after its checkpoint, so a listing may have been too early.
            if (!pending && (!listed || pause == LONGEST_PAUSE_MS)) {
                List<Holder<Integer>> all =
                        new ArrayList<>(Notices.list(store.connection(), notices, " " + job + ", "));
                Collections.shuffle(all);
                boards = List.copyOf(all.subList(0, Math.min(all.size(), BOARDS)));
                listed = true;
            }
        }
    }

    /** Checkpoint ids repeat across failovers, so the mark decides. */
    private static Optional<Notice> noticeOf(Notices.Board board, long checkpoint, Set<String> marks)
            throws IOException {
        for (Notice notice : board.notices()) {
            if (notice.checkpoint() == checkpoint && notice.manifest().length > 0
                    && marks.contains(Manifest.decode(notice.manifest()).marked().mark().id())) {
                return Optional.of(notice);
            }
        }
        return Optional.empty();
    }
}
