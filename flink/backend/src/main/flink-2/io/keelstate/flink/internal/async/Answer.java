package io.keelstate.flink.internal.async;

import java.util.function.Function;
import javax.annotation.Nullable;
import org.apache.flink.api.common.state.v2.StateFuture;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.core.asyncprocessing.AsyncFutureImpl;
import org.apache.flink.core.asyncprocessing.CompletedAsyncFuture;
import org.apache.flink.core.asyncprocessing.InternalAsyncFuture;
import org.apache.flink.util.function.BiFunctionWithException;
import org.apache.flink.util.function.FunctionWithException;
import org.apache.flink.util.function.ThrowingConsumer;

/**
 * A future whose callbacks run at the place in the record's order where the job has registered them. It extends
 * Flink's class because {@code StateFutureUtils.combineAll} takes all other futures as complete.
 */
final class Answer<T> extends AsyncFutureImpl<T> {
    private final CallOrder<?> order;

    Answer(CallOrder<?> order) {
        super(null, order.failures); // every method that would use the callback runner is overridden
        this.order = order;
    }

    /** Completes when the other future does. A job's callback may return null for one. */
    Answer<T> follow(@Nullable StateFuture<T> other) {
        if (other == null) {
            complete(null);
        } else {
            ((InternalAsyncFuture<T>) other).thenSyncAccept(this::complete);
        }
        return this;
    }

    private <U> Answer<U> then(Function<InternalAsyncFuture<T>, StateFuture<U>> callback) {
        Answer<U> next = new Answer<>(order);
        order.callback(() -> {
            if (isDone()) {
                next.follow(callback.apply(new CompletedAsyncFuture<>(get())));
            } else { // the job has kept the future of another record
                thenSyncAccept(value -> next.follow(callback.apply(new CompletedAsyncFuture<>(value))));
            }
        });
        return next;
    }

    @Override
    public <A> AsyncFutureImpl<A> makeNewFuture() {
        return new Answer<>(order);
    }

    @Override
    public <U> InternalAsyncFuture<U> thenApply(
            FunctionWithException<? super T, ? extends U, ? extends Exception> function) {
        return then(done -> done.thenApply(function));
    }

    @Override
    public InternalAsyncFuture<Void> thenAccept(
            ThrowingConsumer<? super T, ? extends Exception> action) {
        return then(done -> done.thenAccept(action));
    }

    @Override
    public <U> InternalAsyncFuture<U> thenCompose(
            FunctionWithException<? super T, ? extends StateFuture<U>, ? extends Exception> action) {
        return then(done -> done.thenCompose(action));
    }

    @Override
    public <U, V> InternalAsyncFuture<V> thenCombine(
            StateFuture<? extends U> other,
            BiFunctionWithException<? super T, ? super U, ? extends V, ? extends Exception> function) {
        return then(done -> done.thenCombine(other, function));
    }

    @Override
    public <U, V> InternalAsyncFuture<Tuple2<Boolean, Object>> thenConditionallyApply(
            FunctionWithException<? super T, Boolean, ? extends Exception> condition,
            FunctionWithException<? super T, ? extends U, ? extends Exception> ifTrue,
            FunctionWithException<? super T, ? extends V, ? extends Exception> ifFalse) {
        return then(done -> done.thenConditionallyApply(condition, ifTrue, ifFalse));
    }

    @Override
    public <U> InternalAsyncFuture<Tuple2<Boolean, U>> thenConditionallyApply(
            FunctionWithException<? super T, Boolean, ? extends Exception> condition,
            FunctionWithException<? super T, ? extends U, ? extends Exception> ifTrue) {
        return then(done -> done.thenConditionallyApply(condition, ifTrue));
    }

    @Override
    public InternalAsyncFuture<Boolean> thenConditionallyAccept(
            FunctionWithException<? super T, Boolean, ? extends Exception> condition,
            ThrowingConsumer<? super T, ? extends Exception> ifTrue,
            ThrowingConsumer<? super T, ? extends Exception> ifFalse) {
        return then(done -> done.thenConditionallyAccept(condition, ifTrue, ifFalse));
    }

    @Override
    public InternalAsyncFuture<Boolean> thenConditionallyAccept(
            FunctionWithException<? super T, Boolean, ? extends Exception> condition,
            ThrowingConsumer<? super T, ? extends Exception> ifTrue) {
        return then(done -> done.thenConditionallyAccept(condition, ifTrue));
    }

    @Override
    public <U, V> InternalAsyncFuture<Tuple2<Boolean, Object>> thenConditionallyCompose(
            FunctionWithException<? super T, Boolean, ? extends Exception> condition,
            FunctionWithException<? super T, ? extends StateFuture<U>, ? extends Exception> ifTrue,
            FunctionWithException<? super T, ? extends StateFuture<V>, ? extends Exception> ifFalse) {
        return then(done -> done.thenConditionallyCompose(condition, ifTrue, ifFalse));
    }

    @Override
    public <U> InternalAsyncFuture<Tuple2<Boolean, U>> thenConditionallyCompose(
            FunctionWithException<? super T, Boolean, ? extends Exception> condition,
            FunctionWithException<? super T, ? extends StateFuture<U>, ? extends Exception> ifTrue) {
        return then(done -> done.thenConditionallyCompose(condition, ifTrue));
    }
}
