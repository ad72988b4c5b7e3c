package io.keelstate.flink.internal.async;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.Range;
import io.keelstate.flink.internal.cache.StoreException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import javax.annotation.Nullable;
import org.apache.flink.api.common.operators.MailboxExecutor;
import org.apache.flink.core.asyncprocessing.InternalAsyncFuture;
import org.apache.flink.runtime.asyncprocessing.AsyncRequestContainer;
import org.apache.flink.runtime.asyncprocessing.RecordContext;
import org.apache.flink.runtime.asyncprocessing.StateExecutionController;
import org.apache.flink.runtime.asyncprocessing.StateExecutor;
import org.apache.flink.runtime.asyncprocessing.StateRequest;
import org.apache.flink.runtime.asyncprocessing.StateRequestType;

/**
 * Loads the rows of waiting records into the cache, in batches. Each batch is one request to Flink's controller, which
 * starts it early if a watermark, a barrier or back pressure waits for it.
 *
 * <p>The requests belong to a context of their own, the anchor, which outlives all records. Flink fires the timers of a
 * watermark while it disposes of the last context before it, and would hold back the timers of that context's key.
 */
final class Loader<K> implements StateExecutor {
    /** With so many batches under way, the next one fills. */
    private static final int BUSY_BATCHES = 2;
    /** A batch that does not fill starts after this time. Flink's own default is a second. */
    private static final long LINGER_MS = 20;

    /** A record that waits for rows. */
    interface Reader {
        /** It is called when the batch starts, so all that the record has missed until then is read together. */
        void takeRanges(List<Range> out);

        void loaded();
    }

    private record Requests(List<StateRequest<?, ?, ?, ?>> all)
            implements AsyncRequestContainer<StateRequest<?, ?, ?, ?>> {
        @Override
        public void offer(StateRequest<?, ?, ?, ?> request) {
            all.add(request);
        }

        @Override
        public boolean isEmpty() {
            return all.isEmpty();
        }
    }

    private final Cache cache;
    private final ScheduledExecutorService clock;
    private final int batchSize;

    /** Null until the backend is set up. Other threads read it to send mail. */
    @Nullable
    private volatile StateExecutionController<K> controller;
    @Nullable
    private RecordContext<K> anchor;
    private List<Reader> filling = new ArrayList<>();
    private long started;
    private int underWay;

    Loader(Cache cache, ScheduledExecutorService clock, int batchSize) {
        this.cache = cache;
        this.clock = clock;
        this.batchSize = batchSize;
    }

    void setUp(StateExecutionController<K> operatorsController) {
        controller = operatorsController;
    }

    /** The operator's own. A waiting operator takes no mail of the task's main executor. */
    @Nullable
    MailboxExecutor mailbox() {
        return controller == null ? null : controller.getMailboxExecutor();
    }

    @Nullable
    RecordContext<K> context() {
        return controller().getCurrentContext();
    }

    private StateExecutionController<K> controller() {
        return requireNonNull(controller, "The backend is not set up.");
    }

    void inContext(RecordContext<K> context, Runnable action) {
        RecordContext<K> before = context();
        controller().setCurrentContext(context);
        try {
            action.run();
        } finally {
            controller().setCurrentContext(before);
        }
    }

    /** Whether no record waits, for rows or for an earlier record of its key. */
    boolean isIdle() {
        return anchor == null;
    }

    /** Lets records continue until the condition holds and no other record can. */
    void await(Supplier<Boolean> condition) {
        do {
            controller().waitUntil(condition);
        } while (controller().getMailboxExecutor().tryYield());
    }

    @SuppressWarnings("unchecked")
    void load(Reader reader) {
        filling.add(reader);
        if (filling.size() == 1) {
            if (anchor == null) {
                anchor = controller().buildContext(null, (K) new Object());
                anchor.retain();
            }
            linger(started);
            inContext(anchor, () -> controller().handleRequest(null, StateRequestType.CUSTOMIZED, false, null, true));
        }
        if (filling.size() >= batchSize) {
            controller().triggerIfNeeded(true);
        }
    }

    private void linger(long batch) {
        clock.schedule(() -> controller().getMailboxExecutor().execute(() -> {
            if (started == batch && fullyLoaded()) {
                linger(batch);
            } else if (started == batch) {
                controller().triggerIfNeeded(true);
            }
        }, "start a batch of reads from Keelstate"), LINGER_MS, TimeUnit.MILLISECONDS);
    }

    @Override
    public AsyncRequestContainer<StateRequest<?, ?, ?, ?>> createRequestContainer() {
        return new Requests(new ArrayList<>(1));
    }

    /** The container has the one request of the batch that was filling. */
    @Override
    public CompletableFuture<Void> executeBatchRequests(AsyncRequestContainer<StateRequest<?, ?, ?, ?>> container) {
        List<Reader> readers = filling;
        filling = new ArrayList<>();
        started++;
        underWay++;
        List<Range> ranges = new ArrayList<>(readers.size());
        readers.forEach(reader -> reader.takeRanges(ranges));
        InternalAsyncFuture<?> request = ((Requests) container).all.get(0).getFuture();
        // It is registered before the request can complete, so Flink runs it as mail, and what it throws fails the
        // task.
        request.thenAccept(nothing -> {
            underWay--;
            readers.forEach(Reader::loaded);
            releaseAnchor(controller().getInFlightRecordNum());
        });
        return cache.load(ranges).whenComplete((nothing, failure) -> {
            if (failure == null) {
                request.complete(null);
            } else {
                Throwable cause = StoreException.unwrap(failure);
                request.completeExceptionally("A state request failed: " + cause.getMessage(), cause);
            }
        });
    }

    /** Records that were held back continue as mail, one per key at a time. The anchor stays while they do. */
    private void releaseAnchor(int inFlight) {
        controller().getMailboxExecutor().execute(() -> {
            if (anchor == null || underWay > 0 || !filling.isEmpty()) {
                return;
            }
            if (controller().getInFlightRecordNum() < inFlight) {
                releaseAnchor(controller().getInFlightRecordNum());
            } else {
                RecordContext<K> last = anchor;
                anchor = null;
                last.release();
            }
        }, "end the reads from Keelstate");
    }

    @Override
    public void executeRequestSync(StateRequest<?, ?, ?, ?> request) {
        throw new IllegalStateException("Keelstate's states make no synchronous requests.");
    }

    @Override
    public boolean fullyLoaded() {
        return underWay >= BUSY_BATCHES;
    }

    @Override
    public void shutdown() {
        // The backend owns the cache and the clock.
    }
}
