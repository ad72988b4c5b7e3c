package io.keelstate.flink.internal.cache;

import javax.annotation.Nullable;

/**
 * Chooses the block to evict, by the CLOCK algorithm. A single row that the task's disk has is first on trial, in a
 * queue of its own, and joins the others only if it is used again. Under uniform access, replacing cached rows gains no
 * hits, and costs more than the disk's reads.
 */
final class Eviction {
    private static final int USES_TO_STAY = 2;
    /** A trial lasts until at least one in so many blocks is on trial. */
    private static final int TRIAL_SHARE = 8;
    /** While trials fail, the clock passes a row for so many of them. So blocks that nobody uses go in the end. */
    private static final int TRIALS_PER_ROW = 2;

    // Sentinels of two rings, oldest block first.
    private final Block clock = ring();
    private final Block trial = ring();
    private int count;
    private int onTrial;
    private int trialsUntilStep;

    private static Block ring() {
        return new Block(new Group(-1), RowKeys.FIRST, RowKeys.FIRST);
    }

    void add(Block block) {
        link(block, block.onTrial ? trial : clock);
        count++;
    }

    void remove(Block block) {
        unlink(block);
        count--;
    }

    /** Ends a block's trial, if it is in one. */
    void keep(Block block) {
        if (block.onTrial) {
            move(block, clock);
        }
    }

    private void link(Block block, Block ring) {
        block.onTrial = ring == trial;
        onTrial += block.onTrial ? 1 : 0;
        block.older = ring.older;
        block.newer = ring;
        ring.older.newer = block;
        ring.older = block;
    }

    private void unlink(Block block) {
        onTrial -= block.onTrial ? 1 : 0;
        block.older.newer = block.newer;
        block.newer.older = block.older;
    }

    private void move(Block block, Block ring) {
        unlink(block);
        link(block, ring);
    }

    private static boolean mayGo(Block block, long acknowledged) {
        return block.dirtyBytes == 0 && block.written <= acknowledged;
    }

    /** Returns a block whose writes are acknowledged, or null if there is none. */
    @Nullable
    Block choose(long acknowledged) {
        for (int steps = 0; steps < 2 * count && clock.newer != clock; steps++) {
            Block oldest = clock.newer;
            boolean unused = !oldest.referenced && mayGo(oldest, acknowledged);
            // A quick turn of the clock proves little about a block.
            Block failed = unused && oldest.passedSlowly || onTrial <= count / TRIAL_SHARE ? null
                    : failedTrial(acknowledged, 1);
            if (failed == null && unused) {
                return oldest;
            } else if (failed == null) {
                step(false);
            } else {
                if (--trialsUntilStep <= 0) {
                    trialsUntilStep = TRIALS_PER_ROW * oldest.count();
                    step(true);
                }
                return failed;
            }
        }
        int before = count - onTrial;
        Block failed = failedTrial(acknowledged, onTrial);
        return failed == null && count - onTrial > before ? choose(acknowledged) : failed;
    }

    private void step(boolean slowly) {
        clock.newer.passedSlowly = slowly;
        clock.newer.referenced = false;
        move(clock.newer, clock);
    }

    /** @param tries how many blocks it may pass over because the store lacks their writes */
    @Nullable
    private Block failedTrial(long acknowledged, int tries) {
        for (int left = tries; left > 0 && trial.newer != trial; ) {
            Block oldest = trial.newer;
            if (oldest.uses >= USES_TO_STAY) {
                move(oldest, clock);
            } else if (mayGo(oldest, acknowledged)) {
                return oldest;
            } else {
                move(oldest, trial);
                left--;
            }
        }
        return null;
    }
}
