package io.keelstate.client.internal;

import io.grpc.MethodDescriptor;
import io.keelstate.client.Outcome;
import io.keelstate.client.internal.Metrics.Operation;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.function.Function;
import javax.annotation.Nullable;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass.GetTopologyRequest;

/** Makes calls that any node answers and that are harmless to repeat, on one node after the other. */
final class Calls {
    /** How long a node may be silent about the topology before the next is asked as well. */
    private static final long STAGGER_MILLIS = 250;
    /** Failed handshakes at one address. A load balancer may lead to a trusted node the next time. */
    private static final int DIALS = 10;

    private final Loop loop;
    private final Connections connections;
    private final Metrics metrics;
    private final Ways ways;
    private final Map<Way, Long> failedAt = new HashMap<>();
    /** What the ways have done since the last answer to a call. */
    private final Map<Way, Failure> troubles = new LinkedHashMap<>();

    Calls(Loop loop, Connections connections, Ways ways, Metrics metrics) {
        this.metrics = metrics;
        this.loop = loop;
        this.connections = connections;
        this.ways = ways;
    }

    /** All ways. Those that have failed come last. */
    List<Way> order() {
        failedAt.keySet().retainAll(ways.all());
        troubles.keySet().retainAll(ways.all());
        return ways.all().stream().sorted(Comparator.comparingLong(way -> failedAt.getOrDefault(way, -1L))).toList();
    }

    /** What has held calls up since the last answer, or null. */
    @Nullable
    Failure lastFailure() {
        return summary(troubles);
    }

    /** Tries every way once, for {@link #lastFailure}. */
    void askAll(long millis) {
        for (Way way : ways.all()) {
            note(troubles, way, Failure.silent(way));
            once(way, ClusterGrpc.getGetTopologyMethod(), GetTopologyRequest.getDefaultInstance(), millis,
                    (topology, failure) -> {
                        if (failure == null) {
                            troubles.remove(way);
                        } else {
                            note(troubles, way, failure);
                        }
                    });
        }
    }

    <Q, A> void call(MethodDescriptor<Q, A> method, Q request, long deadline, BiConsumer<A, Failure> done) {
        call(method, request, deadline, answer -> null, done);
    }

    /** {@code check} may turn an answer into a failure. {@code done} gets an answer or a failure. */
    <Q, A> void call(MethodDescriptor<Q, A> method, Q request, long deadline, Function<A, Failure> check, BiConsumer<A, Failure> done) {
        new Call<>(method, request, deadline, check, done).round();
    }

    /** Makes one attempt at one node. */
    <Q, A> void once(Way way, MethodDescriptor<Q, A> method, Q request, long millis, BiConsumer<A, Failure> done) {
        connections.once(way, method, request, millis, (answer, failure) -> {
            if (failure == null) {
                failedAt.remove(way);
            } else if (failure.repeatable() || failure.turnedAway()) {
                failedAt.put(way, Loop.now());
                ways.failed(way, failure);
            }
            done.accept(answer, failure);
        });
    }

    private static void note(Map<Way, Failure> failures, Way way, Failure failure) {
        failures.put(way, failure.orBetter(failures.get(way)));
    }

    @Nullable
    private static Failure summary(Map<Way, Failure> failures) {
        return failures.values().stream().reduce((known, next) -> next.orBetter(known))
                .map(best -> best.among(failures)).orElse(null);
    }

    private final class Call<Q, A> {
        private final MethodDescriptor<Q, A> method;
        private final Q request;
        private final long deadline;
        private final Function<A, Failure> check;
        private final BiConsumer<A, Failure> done;
        private final Map<Way, Failure> tried = new LinkedHashMap<>();
        private List<Way> order = List.of();
        /** How many attempts of this round have begun, and how many of them are open. */
        private int begun;
        private int open;
        private boolean ended;
        private int turnedAway;
        /** Whether a node of this cluster may have answered in this round. */
        private boolean reached;
        /** The refusal that ends the call at its deadline, if every node that answered has turned it away. */
        @Nullable
        private Failure onlyAnswer;
        @Nullable
        private Failure refusal;
        private int rounds;
        private Outcome outcome = Outcome.NOT_APPLIED;

        Call(MethodDescriptor<Q, A> method, Q request, long deadline, Function<A, Failure> check, BiConsumer<A, Failure> done) {
            this.method = method;
            this.request = request;
            this.deadline = deadline;
            this.check = check;
            this.done = done;
        }

        void round() {
            order = order();
            begun = 0;
            turnedAway = 0;
            reached = false;
            attempt();
        }

        private void attempt() {
            long left = deadline - Loop.now();
            if (left <= 0) {
                fail(onlyAnswer != null ? onlyAnswer.among(tried)
                        : Failure.expired(summary(tried.isEmpty() ? troubles : tried)));
                return;
            }
            Way way = order.get(begun++);
            open++;
            tried.putIfAbsent(way, Failure.silent(way));
            troubles.putIfAbsent(way, Failure.silent(way));
            once(way, method, request, Math.min(left, Limits.ATTEMPT_MILLIS), (answer, failed) -> {
                open--;
                if (ended) {
                    return;
                }
                Failure failure = failed != null ? failed : check.apply(answer);
                if (failure == null) {
                    ended = true;
                    troubles.clear();
                    done.accept(answer, null);
                } else {
                    failed(way, failure);
                }
            });
            if (begun < order.size() && method.equals(ClusterGrpc.getGetTopologyMethod())) {
                stagger(way, Math.min(STAGGER_MILLIS, left / (2L * order.size())));
            }
        }

        private void stagger(Way slow, long millis) {
            int round = rounds;
            int position = begun;
            loop.after(millis, () -> {
                if (!ended && rounds == round && begun == position) {
                    failedAt.put(slow, Loop.now());
                    attempt();
                }
            });
        }

        private void failed(Way way, Failure failure) {
            if (failure.outcome() != Outcome.NOT_APPLIED) {
                outcome = Outcome.UNKNOWN;
            }
            if (failure.turnedAway() || failure.isStranger()) {
                turnedAway++;
                refusal = failure;
            } else if (!failure.repeatable()) {
                troubles.remove(way);
                fail(failure);
                return;
            } else {
                reached |= !failure.unreached() && !failure.is("not_founded");
            }
            note(tried, way, failure);
            note(troubles, way, failure);
            if (begun < order.size()) {
                retrying(failure);
                attempt();
            } else if (open == 0) {
                endRound(failure);
            }
        }

        private void endRound(Failure last) {
            // A cluster may be restored on only some of its addresses. A minority may just as well have been given
            // to another cluster while this one is down for a moment.
            onlyAnswer = turnedAway > 0 && !reached ? refusal : null;
            if (onlyAnswer != null && onlyAnswer.is("unauthenticated") && rounds + 1 < DIALS) {
                order.forEach(connections::skipBackoff);
            } else if (onlyAnswer != null && (turnedAway == order.size()
                    || onlyAnswer.is("identity_mismatch") && 2 * turnedAway > order.size())) {
                fail(onlyAnswer.among(tried));
                return;
            }
            long pause = Math.min(Math.max(Pacer.backoff(rounds++), last.retryAfter()), deadline - Loop.now());
            retrying(last);
            metrics.paused(last, pause);
            loop.after(pause, this::round);
        }

        private void retrying(Failure failure) {
            if (Loop.now() < deadline) {
                metrics.retried(Operation.CONTROL, failure);
            }
        }

        private void fail(Failure failure) {
            ended = true;
            done.accept(null, failure.with(outcome));
        }
    }
}
