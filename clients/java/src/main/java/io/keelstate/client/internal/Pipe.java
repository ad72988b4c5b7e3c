package io.keelstate.client.internal;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.MethodDescriptor;
import io.keelstate.client.Outcome;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.function.LongFunction;
import java.util.function.ToLongFunction;
import javax.annotation.Nullable;

/**
 * Pipelines requests Q and answers A over one stream of batches to one node. What waits together shares a message.
 * The stream is opened again by the first request after a failure.
 */
final class Pipe<Q, A, QB, AB> {
    private final Loop loop;
    private final Connections connections;
    private final Way way;
    private final Wire<Q, A, QB, AB> wire;
    private final ArrayDeque<Exchange> queue = new ArrayDeque<>();
    private final Map<Long, Exchange> pending = new HashMap<>();
    @Nullable
    private ClientCall<QB, AB> call;
    private long lastTag;
    private boolean flushing;

    record Wire<Q, A, QB, AB>(MethodDescriptor<QB, AB> method, Function<List<Q>, QB> pack, Function<AB, List<A>> unpack,
            ToLongFunction<A> tag) {
    }

    /** A request on a pipe. */
    interface Ticket {
        /** Whether the request may have left. */
        boolean sent();

        /** Forgets the request: it does not leave if it has not yet, and gets no answer. */
        void drop();
    }

    private final class Exchange implements Ticket {
        final long tag = ++lastTag;
        final int bytes;
        final LongFunction<Q> request;
        final BiConsumer<A, Failure> done;
        boolean sent;
        boolean dropped;

        Exchange(int bytes, LongFunction<Q> request, BiConsumer<A, Failure> done) {
            this.bytes = bytes;
            this.request = request;
            this.done = done;
        }

        @Override
        public boolean sent() {
            return sent;
        }

        @Override
        public void drop() {
            dropped = true;
            if (sent) {
                pending.remove(tag);
            } else {
                queue.remove(this);
            }
        }
    }

    Pipe(Loop loop, Connections connections, Way way, Wire<Q, A, QB, AB> wire) {
        this.loop = loop;
        this.connections = connections;
        this.way = way;
        this.wire = wire;
    }

    /** Queues the request made from a tag. {@code done} later gets its answer, or the failure of the stream. */
    Ticket send(int bytes, LongFunction<Q> request, BiConsumer<A, Failure> done) {
        if (call == null) {
            open();
        }
        Exchange exchange = new Exchange(bytes, request, done);
        queue.add(exchange);
        if (!flushing) {
            flushing = true;
            loop.execute(this::flush);
        }
        return exchange;
    }

    /** Ends the stream if no request waits, and returns whether it has. The pipe is then of no more use. */
    boolean closeIfIdle() {
        boolean idle = queue.isEmpty() && pending.isEmpty();
        if (idle && call != null) {
            call.cancel("the client takes another way", null);
        }
        return idle;
    }

    private void open() {
        call = connections.start(way, wire.method(), CallOptions.DEFAULT, new Connections.Listener<>() {
            @Override
            public void message(AB batch) {
                for (A answer : wire.unpack().apply(batch)) {
                    Exchange exchange = pending.remove(wire.tag().applyAsLong(answer));
                    if (exchange != null) {
                        exchange.done.accept(answer, null);
                    }
                }
            }

            @Override
            public void writable() {
                flush();
            }

            @Override
            public void ended(@Nullable Failure failure) {
                fail(failure != null ? failure : Failure.unavailable(way, "the node ended the stream"));
            }
        });
    }

    private void flush() {
        flushing = false;
        while (!queue.isEmpty() && call != null && call.isReady()) {
            List<Q> batch = new ArrayList<>();
            long bytes = 0;
            while (!queue.isEmpty() && (batch.isEmpty() || bytes + queue.peek().bytes <= Limits.BATCH_BYTES)) {
                Exchange exchange = queue.remove();
                exchange.sent = true;
                pending.put(exchange.tag, exchange);
                batch.add(exchange.request.apply(exchange.tag));
                bytes += exchange.bytes;
            }
            call.sendMessage(wire.pack().apply(batch));
        }
    }

    private void fail(Failure failure) {
        List<Exchange> all = new ArrayList<>(pending.values());
        all.addAll(queue);
        pending.clear();
        queue.clear();
        call = null;
        // The status speaks of the stream. Whatever it says, a request that has left may have been applied,
        // unless the node refused the stream before it read from it.
        boolean unread = failure.turnedAway() || failure.is("permission_denied");
        for (Exchange exchange : all) {
            if (!exchange.dropped) {
                exchange.done.accept(null, failure.with(exchange.sent && !unread ? Outcome.UNKNOWN : Outcome.NOT_APPLIED));
            }
        }
    }
}
