package io.keelstate.flink.internal.cache;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import javax.annotation.concurrent.GuardedBy;

/** The memory that the caches of one task slot share. Those that need little leave the rest to the others. */
public final class MemoryPool {
    private final long bytes;
    @GuardedBy("this")
    private final List<Share> shares = new ArrayList<>();

    public MemoryPool(long bytes) {
        this.bytes = bytes;
    }

    synchronized Share join() {
        Share share = new Share();
        shares.add(share);
        rebalance();
        return share;
    }

    /** A cache gets twice what it uses, so that it can grow until the next call, but no more than an equal part of what is left. */
    private synchronized void rebalance() {
        shares.forEach(share -> share.wanted = 2 * share.used + bytes / (4L * shares.size()));
        shares.sort(Comparator.comparingLong(share -> share.wanted));
        long left = bytes;
        for (int i = 0; i < shares.size(); i++) {
            shares.get(i).wanted = Math.min(shares.get(i).wanted, left / (shares.size() - i));
            left -= shares.get(i).wanted;
        }
        for (Share share : shares) {
            share.limit = share.wanted + left / shares.size();
        }
    }

    /** The part of one cache. */
    final class Share {
        private volatile long used;
        private volatile long limit;
        private long wanted;

        long limit() {
            return limit;
        }

        void report(long usedBytes) {
            used = usedBytes;
            rebalance();
        }

        void leave() {
            synchronized (MemoryPool.this) {
                shares.remove(this);
                rebalance();
            }
        }
    }
}
