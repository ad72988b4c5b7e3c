package io.keelstate.flink.internal.async;

import io.keelstate.flink.internal.cache.Range;
import io.keelstate.flink.internal.sync.KeyedState;
import java.util.Collection;
import java.util.function.Supplier;
import javax.annotation.Nullable;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.common.state.v2.StateIterator;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.runtime.state.v2.adaptor.CompleteStateIterator;
import org.apache.flink.util.function.FunctionWithException;
import org.apache.flink.util.function.ThrowingConsumer;

/** What the five kinds of state share. They cannot inherit it, because each extends one of Flink's adaptors. */
final class Calls {
    /** How many rows of a list or map are loaded for a call. The task waits for any further ones. */
    private static final int CELL_ROWS = 4096;

    final CallOrder<?> order;
    /** The rows of the current key and namespace. */
    final Supplier<Range> cell;
    private final boolean hasNamespaces;

    Calls(CallOrder<?> order, KeyedState<?, ?, ?> stored) {
        this.order = order;
        cell = () -> stored.range(CELL_ROWS);
        hasNamespaces = !(stored.getNamespaceSerializer() instanceof VoidNamespaceSerializer);
        if (hasNamespaces) {
            order.keepNamespaceOf(stored);
        }
    }

    /** Queued calls run with the namespace that is current, so they have to run before it changes. */
    void beforeNamespaceChanges() {
        if (hasNamespaces) {
            order.catchUp();
        }
    }

    /**
     * The action for an item runs after all that the action for the item before has started. The task waits for those
     * misses, because a batch for each item of a long map would take far longer.
     */
    <T> StateIterator<T> iterator(@Nullable Iterable<T> items) {
        return new CompleteStateIterator<>(items) {
            @Override
            public <U> StateFuture<Collection<U>> onNext(
                    FunctionWithException<T, StateFuture<? extends U>, Exception> iterating) {
                return order.call(null, () -> super.onNext(item -> {
                    StateFuture<? extends U> result = iterating.apply(item);
                    order.catchUp();
                    return result;
                }));
            }

            @Override
            public StateFuture<Void> onNext(ThrowingConsumer<T, Exception> iterating) {
                return order.call(null, () -> super.onNext(item -> {
                    iterating.accept(item);
                    order.catchUp();
                }));
            }
        };
    }
}
