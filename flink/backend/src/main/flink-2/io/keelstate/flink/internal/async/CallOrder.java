package io.keelstate.flink.internal.async;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.Range;
import io.keelstate.flink.internal.sync.KeyedBackend;
import io.keelstate.flink.internal.sync.KeyedState;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import javax.annotation.Nullable;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.core.asyncprocessing.AsyncFutureImpl.AsyncFrameworkExceptionHandler;
import org.apache.flink.runtime.asyncprocessing.RecordContext;

/** Runs the calls and callbacks of each record in the order that they have on RocksDB, at once or after a miss. */
final class CallOrder<K> {
    /** A call or a callback that has to wait. */
    private static final class Step {
        private final Runnable action;
        /** Null if it reads nothing, or if its rows have been asked for. */
        @Nullable
        private Range reads;

        Step(@Nullable Range reads, Runnable action) {
            this.reads = reads;
            this.action = action;
        }
    }

    /** A record that has queued steps. It keeps its context, so Flink holds back the next record of its key. */
    private final class Waiting implements Loader.Reader {
        private final RecordContext<K> context;
        private final List<Step> toLoad = new ArrayList<>(2);
        /** While a step runs, this has only the steps that it has added, which come before all others. */
        private Deque<Step> steps = new ArrayDeque<>(4);
        private int running;
        private boolean loading;
        private boolean ended;
        /** What other records would overwrite: the current namespace of each state that has several. */
        private List<Runnable> namespaces = List.of();

        Waiting(RecordContext<K> context) {
            this.context = context;
        }

        @Override
        public void takeRanges(List<Range> out) {
            for (Step step : toLoad) {
                if (step.reads != null) {
                    out.add(step.reads);
                    step.reads = null;
                }
            }
            toLoad.clear();
        }

        @Override
        public void loaded() {
            loading = false;
            runInContext(this, false);
        }
    }

    final AsyncFrameworkExceptionHandler failures;
    private final KeyedBackend<K> backend;
    private final Cache cache;
    private final Loader<K> loader;
    private final int maxWaiting;
    private final Map<K, Waiting> waiting = new HashMap<>();
    private final List<KeyedState<?, ?, ?>> withNamespaces = new ArrayList<>();

    private boolean lateAnswers;
    /** The context whose key the backend has. */
    @Nullable
    private RecordContext<K> selected;
    /** Null unless that context's record waits. */
    @Nullable
    private Waiting current;

    CallOrder(KeyedBackend<K> backend, Cache cache, Loader<K> loader, int maxWaiting,
            AsyncFrameworkExceptionHandler failures) {
        this.backend = backend;
        this.cache = cache;
        this.loader = loader;
        this.maxWaiting = maxWaiting;
        this.failures = failures;
    }

    /** Without late answers, the task waits for each miss. */
    void allowLateAnswers(boolean allowed) {
        lateAnswers = allowed;
    }

    void keepNamespaceOf(KeyedState<?, ?, ?> state) {
        withNamespaces.add(state);
    }

    boolean isWaiting(Object key) {
        return waiting.containsKey(key);
    }

    boolean isAnyWaiting() {
        return !waiting.isEmpty();
    }

    /** Whether something that the current record does now has to wait for what it has done before. */
    boolean hasQueuedSteps() {
        if (waiting.isEmpty()) {
            return false;
        }
        select();
        return !isCaughtUp();
    }

    <T> StateFuture<T> call(@Nullable Supplier<Range> reads, Supplier<StateFuture<T>> action) {
        return call(reads, null, UnaryOperator.identity(), nothing -> action.get());
    }

    /**
     * Runs a call of the job, or queues it.
     *
     * @param reads null if the call needs nothing from the store
     * @param copy saves the argument from the job's later changes, as serializing it at once would. If it throws, the
     *     call runs at once, so that a bad argument fails the call itself.
     * @param action makes the call on the synchronous state
     */
    <A, T> StateFuture<T> call(@Nullable Supplier<Range> reads, @Nullable A argument, UnaryOperator<A> copy,
            Function<A, StateFuture<T>> action) {
        if (!lateAnswers) {
            return action.apply(argument);
        }
        select();
        Range range = reads == null ? null : reads.get();
        Range missing = range == null || cache.holds(range) ? null : range;
        if (missing == null && isCaughtUp() || !mayQueue()) {
            return answer(action.apply(argument));
        }
        A saved;
        try {
            saved = copy.apply(argument);
        } catch (RuntimeException cannotCopy) {
            return answer(action.apply(argument));
        }
        return queue(missing, () -> action.apply(saved));
    }

    /** Runs a callback of the job, or queues it. */
    void callback(Runnable action) {
        select();
        if (isCaughtUp()) {
            action.run();
        } else {
            requireNonNull(current).steps.add(new Step(null, action));
        }
    }

    /** Returns a future whose callbacks keep their place in the order. */
    <T> StateFuture<T> answer(StateFuture<T> result) {
        return lateAnswers ? new Answer<T>(this).follow(result) : result;
    }

    /** Runs all that precedes this point in the current record, and waits for its misses. */
    void catchUp() {
        select();
        if (!isCaughtUp()) {
            run(requireNonNull(current), true);
        }
    }

    /** The same for all records. */
    void catchUpAll() {
        List.copyOf(waiting.values()).forEach(record -> runInContext(record, true));
    }

    private boolean isCaughtUp() {
        return current == null || current.steps.isEmpty();
    }

    /** Outside a record or timer, Flink has no context, or one that it has already released. */
    private boolean mayQueue() {
        return current != null || selected != null && selected == loader.context()
                && selected.getReferenceCount() > 0 && waiting.size() < maxWaiting;
    }

    private <T> Answer<T> queue(@Nullable Range missing, Supplier<StateFuture<T>> action) {
        if (current == null) {
            current = new Waiting(requireNonNull(selected));
            selected.retain();
            waiting.put(selected.getKey(), current);
        }
        Answer<T> answer = new Answer<>(this);
        Step step = new Step(missing, () -> answer.follow(action.get()));
        current.steps.add(step);
        if (missing != null) {
            current.toLoad.add(step);
            load(current);
        }
        return answer;
    }

    private void load(Waiting record) {
        if (!record.loading) {
            record.loading = true;
            loader.load(record);
        }
    }

    /** Follows Flink's current context. */
    private void select() {
        RecordContext<K> context = loader.context();
        if (context == selected || context == null) {
            return;
        }
        Waiting record = waiting.isEmpty() ? null : waiting.get(context.getKey());
        if (record != null && record.context != context) { // the operator has not asked Flink to hold records back
            runInContext(record, true);
            record = null;
        }
        if (current != null && !withNamespaces.isEmpty()) {
            current.namespaces = withNamespaces.stream().map(CallOrder::namespaceSetter).toList();
        }
        if (record != null) {
            record.namespaces.forEach(Runnable::run);
        }
        selected = context;
        current = record;
        backend.setCurrentKeyAndKeyGroup(context.getKey(), context.getKeyGroup());
    }

    private static <N> Runnable namespaceSetter(KeyedState<?, N, ?> state) {
        N namespace = state.namespace();
        return () -> state.setCurrentNamespace(namespace);
    }

    private void runInContext(Waiting record, boolean wait) {
        if (!record.ended) {
            loader.inContext(record.context, () -> {
                select();
                run(record, wait);
            });
        }
    }

    /** A step whose rows were evicted after their load reads them again, so any size of cache makes progress. */
    private void run(Waiting record, boolean wait) {
        Deque<Step> steps = record.steps;
        while (!steps.isEmpty()) {
            if (!wait && steps.element().reads != null && !cache.holds(steps.element().reads)) {
                load(record);
                return;
            }
            Step step = steps.remove();
            step.reads = null;
            record.steps = new ArrayDeque<>(2);
            record.running++;
            try {
                step.action.run();
            } finally {
                record.running--;
                record.steps.descendingIterator().forEachRemaining(steps::addFirst);
                record.steps = steps;
            }
        }
        if (record.running == 0) {
            record.ended = true;
            waiting.remove(record.context.getKey(), record);
            current = current == record ? null : current;
            record.context.release();
        }
    }
}
