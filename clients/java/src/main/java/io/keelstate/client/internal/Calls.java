package io.keelstate.client.internal;

import io.grpc.CallOptions;
import io.grpc.MethodDescriptor;
import io.keelstate.client.Outcome;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.function.Function;
import javax.annotation.Nullable;

/** Makes calls that any node answers and that are harmless to repeat, on one node after the other. */
final class Calls {
    private final Loop loop;
    private final Connections connections;
    private final Map<String, Long> failedAt = new HashMap<>();
    private List<String> addresses;
    private Failure lastFailure;

    Calls(Loop loop, Connections connections, List<String> addresses) {
        this.loop = loop;
        this.connections = connections;
        this.addresses = addresses;
    }

    void use(List<String> known) {
        addresses = known;
        failedAt.keySet().retainAll(known);
    }

    List<String> addresses() {
        return addresses;
    }

    /** What has held calls up since the last answer, or null. */
    Failure lastFailure() {
        return lastFailure;
    }

    <Q, A> void call(MethodDescriptor<Q, A> method, Q request, long deadline, BiConsumer<A, Failure> done) {
        call(method, request, deadline, answer -> null, done);
    }

    /** {@code check} may turn an answer into a failure. {@code done} gets an answer or a failure. */
    <Q, A> void call(MethodDescriptor<Q, A> method, Q request, long deadline, Function<A, Failure> check, BiConsumer<A, Failure> done) {
        new Call<>(method, request, deadline, check, done).round();
    }

    /** Makes one attempt at one node. */
    <Q, A> void once(String address, MethodDescriptor<Q, A> method, Q request, long millis, BiConsumer<A, Failure> done) {
        CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(millis, TimeUnit.MILLISECONDS);
        connections.ask(address, method, request, options, new Connections.Listener<>() {
            private A answer;

            @Override
            public void message(A message) {
                answer = message;
            }

            @Override
            public void ended(Failure failure) {
                Failure result = failure == null && answer == null ? Failure.silent(address) : failure;
                if (result == null) {
                    failedAt.remove(address);
                } else if (result.repeatable()) {
                    failedAt.put(address, Loop.now());
                }
                done.accept(answer, result);
            }
        });
    }

    private final class Call<Q, A> {
        private final MethodDescriptor<Q, A> method;
        private final Q request;
        private final long deadline;
        private final Function<A, Failure> check;
        private final BiConsumer<A, Failure> done;
        private List<String> order;
        private int turnedAway;
        /** Whether a node of this cluster may have answered in this round. */
        private boolean reached;
        /** The refusal that ends the call at its deadline, if every node that answered has turned it away. */
        @Nullable
        private Failure onlyAnswer;
        @Nullable
        private Failure refusal;
        private int rounds;
        private Failure why;
        private Outcome outcome = Outcome.NOT_APPLIED;

        Call(MethodDescriptor<Q, A> method, Q request, long deadline, Function<A, Failure> check, BiConsumer<A, Failure> done) {
            this.method = method;
            this.request = request;
            this.deadline = deadline;
            this.check = check;
            this.done = done;
        }

        void round() {
            order = addresses.stream().sorted(Comparator.comparingLong(address -> failedAt.getOrDefault(address, -1L))).toList();
            turnedAway = 0;
            reached = false;
            attempt(0);
        }

        private void attempt(int index) {
            long left = deadline - Loop.now();
            if (left <= 0) {
                Failure last = onlyAnswer != null ? onlyAnswer : Failure.expired(why != null ? why : lastFailure);
                done.accept(null, last.with(outcome));
                return;
            }
            once(order.get(index), method, request, Math.min(left, Limits.ATTEMPT_MILLIS), (answer, failed) -> {
                Failure failure = failed != null ? failed : check.apply(answer);
                if (failure == null) {
                    lastFailure = null;
                    done.accept(answer, null);
                } else {
                    failed(index, failure);
                }
            });
        }

        private void failed(int index, Failure failure) {
            if (failure.outcome() != Outcome.NOT_APPLIED) {
                outcome = Outcome.UNKNOWN;
            }
            if (failure.turnedAway()) {
                turnedAway++;
                refusal = failure;
            } else if (!failure.repeatable()) {
                done.accept(null, failure.with(outcome));
                return;
            } else {
                reached |= !failure.is("unavailable") && !failure.is("deadline") && !failure.is("not_founded");
            }
            why = failure.orBetter(why);
            lastFailure = why;
            if (index + 1 < order.size()) {
                attempt(index + 1);
                return;
            }
            // A cluster may be restored on only some of its addresses. A minority may just as well have been given
            // to another cluster while this one is down for a moment.
            onlyAnswer = turnedAway > 0 && !reached ? refusal : null;
            boolean replaced = onlyAnswer != null && refusal.is("identity_mismatch") && 2 * turnedAway > order.size();
            if (replaced || turnedAway == order.size()) {
                done.accept(null, refusal.with(outcome));
            } else {
                long pause = Math.max(Pacer.backoff(rounds++), failure.retryAfter());
                loop.after(Math.min(pause, deadline - Loop.now()), this::round);
            }
        }
    }
}
