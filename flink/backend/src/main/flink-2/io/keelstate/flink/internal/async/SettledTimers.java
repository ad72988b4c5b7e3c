package io.keelstate.flink.internal.async;

import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.Set;
import javax.annotation.Nullable;
import org.apache.flink.runtime.state.KeyGroupedInternalPriorityQueue;
import org.apache.flink.streaming.api.operators.InternalTimer;
import org.apache.flink.util.CloseableIterator;

/**
 * Shows Flink a timer to fire only when no waiting record can delete it or set an earlier one. Flink takes a timer from
 * the queue before it waits for the timer's key, and ends a watermark's timers without waiting for their callbacks.
 */
final class SettledTimers<T> implements KeyGroupedInternalPriorityQueue<T> {
    private static final String PROCESSING_TIME_PREFIX = "_timer_state/processing_";

    private final KeyGroupedInternalPriorityQueue<T> timers;
    private final CallOrder<?> order;
    private final Loader<?> loader;
    private final boolean processingTime;
    /** Timers that waiting records have set ahead of their queued steps, and how often. */
    private final Map<T, Integer> setAhead = new HashMap<>();
    private long lastFired = Long.MIN_VALUE;

    SettledTimers(String name, KeyGroupedInternalPriorityQueue<T> timers, CallOrder<?> order, Loader<?> loader) {
        this.timers = timers;
        this.order = order;
        this.loader = loader;
        processingTime = name.startsWith(PROCESSING_TIME_PREFIX);
    }

    @Override
    @Nullable
    public T peek() {
        if (!loader.isIdle() && (!processingTime || isDue(head()) && !isRegistering())) {
            loader.await(this::isHeadSettled);
        }
        return timers.peek();
    }

    /**
     * Only the time of the last timer shows how far the watermark is. Timers of that time fire while others wait, and
     * so share their reads. Any later one may be the last that Flink looks at.
     */
    private boolean isHeadSettled() {
        InternalTimer<?, ?> head = head();
        if (processingTime || head != null && head.getTimestamp() <= lastFired) {
            return head == null || !order.isWaiting(head.getKey());
        }
        return !order.isAnyWaiting();
    }

    @Nullable
    private InternalTimer<?, ?> head() {
        return (InternalTimer<?, ?>) timers.peek();
    }

    private static boolean isDue(@Nullable InternalTimer<?, ?> timer) {
        return timer != null && timer.getTimestamp() <= System.currentTimeMillis();
    }

    /**
     * Flink also looks at the head when the job sets a timer. No other record may run in the middle of the job's code.
     */
    private static boolean isRegistering() {
        return StackWalker.getInstance().walk(frames -> frames.limit(4)
                .anyMatch(frame -> frame.getMethodName().equals("registerProcessingTimeTimer")));
    }

    @Override
    @Nullable
    public T poll() {
        T timer = timers.poll();
        if (timer instanceof InternalTimer<?, ?> fired) {
            lastFired = Math.max(lastFired, fired.getTimestamp());
        }
        return timer;
    }

    /**
     * It cannot be queued, because Flink schedules its wake-up by the result. Earlier steps may not undo it instead.
     */
    @Override
    public boolean add(T timer) {
        if (order.hasQueuedSteps()) {
            setAhead.merge(timer, 1, Integer::sum);
            order.callback(() -> setAhead.compute(timer, (same, count) -> count == 1 ? null : count - 1));
        }
        return timers.add(timer);
    }

    @Override
    public void addAll(@Nullable Collection<? extends T> more) {
        timers.addAll(more);
    }

    /** Flink ignores the result. */
    @Override
    public boolean remove(T timer) {
        if (order.hasQueuedSteps()) {
            order.callback(() -> remove(timer));
            return false;
        }
        return !setAhead.containsKey(timer) && timers.remove(timer);
    }

    @Override
    public boolean isEmpty() {
        return timers.isEmpty();
    }

    @Override
    public int size() {
        return timers.size();
    }

    @Override
    public CloseableIterator<T> iterator() {
        return timers.iterator();
    }

    @Override
    public Set<T> getSubsetForKeyGroup(int group) {
        return timers.getSubsetForKeyGroup(group);
    }
}
