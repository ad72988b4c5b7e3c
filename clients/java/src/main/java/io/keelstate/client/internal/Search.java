package io.keelstate.client.internal;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import javax.annotation.Nullable;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass.GetTopologyRequest;
import keelstate.v1.ClusterOuterClass.Topology;

/** Finds out once which way leads to a node. It prefers the direct one, and ends as soon as that answers. */
final class Search {
    private static final long PROBE_MILLIS = 3000;
    private static final long ENDPOINT_MILLIS = 1000;
    /** How long the direct way may be silent before the endpoints are asked, and before detours are tried. */
    private static final long BRIEF_MILLIS = 250;
    private static final long PATIENCE_MILLIS = 1000;

    private final Loop loop;
    private final Connections connections;
    private final List<Way> endpoints;
    private final Goal goal;
    private final Consumer<Result> done;
    private final Map<Way, Failure> failures = new LinkedHashMap<>();
    /** The id of the node at each endpoint that has answered. */
    private final Map<Way, String> answered = new HashMap<>();
    private int unanswered;
    private boolean directFailed;
    private boolean asked;
    private boolean impatient;
    private boolean detouring;
    private boolean exhausted;
    private boolean ended;

    /** With {@code shared}, other members advertise the node's address too. */
    record Goal(String node, Way direct, boolean shared, Way current) {}

    /** {@code found} is null if nothing works. {@code alive} has the endpoints that answered. */
    record Result(@Nullable Way found, Map<Way, Failure> failures, Set<Way> alive) {}

    Search(Loop loop, Connections connections, List<Way> endpoints, Goal goal, Consumer<Result> done) {
        this.loop = loop;
        this.connections = connections;
        this.endpoints = endpoints;
        this.goal = goal;
        this.done = done;
        unanswered = endpoints.size();
    }

    void start() {
        if (goal.shared()) {
            failures.put(goal.direct(), Failure.unavailable(goal.direct(), "several nodes advertise this address"));
            giveUpDirect();
            return;
        }
        failures.put(goal.direct(), Failure.silent(goal.direct()));
        probe(goal.direct(), PROBE_MILLIS, () -> end(goal.direct()), this::giveUpDirect);
        loop.after(BRIEF_MILLIS, this::askEndpoints);
        loop.after(PATIENCE_MILLIS, () -> {
            impatient = true;
            advance();
        });
    }

    private void giveUpDirect() {
        directFailed = true;
        askEndpoints();
        advance();
    }

    private void askEndpoints() {
        if (asked || ended) {
            return;
        }
        asked = true;
        for (Way endpoint : endpoints) {
            ask(endpoint, ENDPOINT_MILLIS, (topology, failure) -> {
                if (failure == null) {
                    answered.put(endpoint, topology.getAnsweredBy());
                } else {
                    failures.putIfAbsent(endpoint, failure);
                }
                unanswered--;
                advance();
            });
        }
    }

    private void advance() {
        if (exhausted && directFailed) {
            end(null);
        } else if (!ended && !detouring && (directFailed || impatient)
                && (unanswered == 0 || answered.containsValue(goal.node()))) {
            detouring = true;
            tryNext(new ArrayList<>(endpoints));
        }
    }

    private void tryNext(List<Way> untried) {
        Optional<Way> best = untried.stream().filter(answered::containsKey).min(Comparator.comparingInt(this::rank));
        if (best.isEmpty()) {
            exhausted = true;
            advance();
            return;
        }
        untried.remove(best.get());
        Way detour = new Way(goal.direct().address(), goal.node(), best.get().address());
        probe(detour, PROBE_MILLIS, () -> confirm(detour), () -> tryNext(untried));
    }

    private int rank(Way endpoint) {
        return goal.node().equals(answered.get(endpoint)) ? 0 : endpoint.address().equals(goal.current().via()) ? 1 : 2;
    }

    /** A node that has restarted since the first probe needs no detour. */
    private void confirm(Way detour) {
        if (directFailed && !goal.shared()) {
            probe(goal.direct(), BRIEF_MILLIS, () -> end(goal.direct()), () -> end(detour));
        } else {
            end(detour);
        }
    }

    private void probe(Way way, long millis, Runnable works, Runnable fails) {
        connections.skipBackoff(way);
        ask(way, millis, (topology, failure) -> {
            String other = failure == null ? topology.getAnsweredBy() : "";
            if (failure == null && (other.isEmpty() || other.equals(goal.node()))) {
                works.run();
                return;
            }
            Failure why = failure != null ? failure : Failure.unavailable(way, "node " + other + " answers there");
            failures.put(way, why.orBetter(failures.get(way)));
            fails.run();
        });
    }

    private void ask(Way way, long millis, BiConsumer<Topology, Failure> then) {
        connections.once(way, ClusterGrpc.getGetTopologyMethod(), GetTopologyRequest.getDefaultInstance(), millis,
                (topology, failure) -> {
                    if (!ended) {
                        then.accept(topology, failure);
                    }
                });
    }

    private void end(@Nullable Way found) {
        if (!ended) {
            ended = true;
            done.accept(new Result(found, failures, answered.keySet()));
        }
    }
}
