package io.keelstate.flink.internal.cache;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import javax.annotation.Nullable;
import org.apache.flink.util.FlinkRuntimeException;

/** State could not be read or written. It fails the task. */
public final class StoreException extends FlinkRuntimeException {
    private static final long serialVersionUID = 1L;

    public StoreException(@Nullable String message, Throwable cause) {
        super(message, cause);
    }

    public StoreException(String message) {
        super(message);
    }

    /** Returns a new exception, so that it has the stack of the thread that meets the failure. */
    public static StoreException of(Throwable failure) {
        Throwable cause = unwrap(failure);
        return new StoreException(cause.getMessage(), cause);
    }

    public static Throwable unwrap(Throwable failure) {
        Throwable cause = failure;
        while ((cause instanceof CompletionException || cause instanceof ExecutionException) && cause.getCause() != null) {
            cause = cause.getCause();
        }
        return cause;
    }

    static StoreException interrupted(InterruptedException e) {
        Thread.currentThread().interrupt();
        return new StoreException("Interrupted while waiting for Keelstate.", e);
    }

    /** Waits for a future in a way that cancelling the task interrupts. */
    public static <T> T await(CompletableFuture<T> future) {
        try {
            return future.get();
        } catch (InterruptedException e) {
            throw interrupted(e);
        } catch (ExecutionException e) {
            throw of(e);
        }
    }
}
