package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.keelstate.client.Outcome;
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import javax.annotation.Nullable;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass.GetTopologyRequest;
import keelstate.v1.ClusterOuterClass.Topology;

/** Keeps the shard map fresh, and knows where each shard's requests go. */
final class Router {
    private static final long REFRESH_MILLIS = 5000;
    private static final long REWATCH_MILLIS = 200;

    private final Loop loop;
    private final Connections connections;
    private final Calls calls;
    private final Ways ways;
    private final long timeout;
    private final Runnable onChange;
    private final ArrayDeque<Waiter> waiters = new ArrayDeque<>();
    private final Map<Long, String> leaders = new HashMap<>();
    private final Map<Long, Integer> turns = new HashMap<>();
    @Nullable
    private ShardMap map;
    private Map<Long, Shard> lastHints = Map.of();
    private boolean fetching;
    private int refreshes;
    private long revision;
    private long barrier;
    @Nullable
    private Watch watch;

    /** Where an attempt goes. */
    record Route(Shard shard, long incarnation, String node, Way way) {
        boolean dialable() {
            return !way.equals(Way.NONE);
        }

        Failure unreachable() {
            return Failure.transientOne("unavailable", Outcome.NOT_APPLIED, "node " + node + " of shard " + shard.id()
                    + " has no address that the client can dial; see keelctl node list");
        }
    }

    private record Watch(Way way, ClientCall<?, ?> call) {
    }

    private record Waiter(long deadline, Consumer<Failure> then) {
    }

    Router(Loop loop, Connections connections, Calls calls, Ways ways, long timeout, Runnable onChange) {
        this.loop = loop;
        this.connections = connections;
        this.calls = calls;
        this.ways = ways;
        this.timeout = timeout;
        this.onChange = onChange;
    }

    /** Call it only after {@link #ready} has succeeded. */
    ShardMap map() {
        return requireNonNull(map);
    }

    /** Calls back with null once there is a shard map, or with the reason why there is none. */
    void ready(long deadline, Consumer<Failure> then) {
        if (map != null) {
            then.accept(null);
            return;
        }
        waiters.add(new Waiter(deadline, then));
        fetchFirst();
    }

    boolean hasWaiters() {
        return !waiters.isEmpty();
    }

    void tick(long now) {
        if (watch != null && !ways.all().contains(watch.way())) {
            watch.call().cancel("the client takes another way", null);
        }
        while (!waiters.isEmpty() && waiters.peek().deadline() <= now) {
            waiters.remove().then().accept(Failure.expired(calls.lastFailure()));
        }
    }

    void close() {
        release(Failure.CLOSED);
    }

    /** Takes a topology in, or says why not. An older one only gives leader hints. */
    @Nullable
    Failure learn(Topology topology) {
        ShardMap next = new ShardMap(topology);
        if (map != null && !map.cluster.equals(next.cluster)) {
            return Failure.of("identity_mismatch", "the client belongs to cluster " + map.cluster + ", the node to " + next.cluster);
        }
        if (!next.complete()) {
            return Failure.transientOne("not_ready", Outcome.NOT_APPLIED, "the cluster is being initialized");
        }
        for (Shard shard : next.shards.values()) {
            // A hint counts when it is news: a node may repeat an old one long after a refusal has named the leader.
            Shard before = lastHints.get(shard.id());
            if (!shard.leaderHint().isEmpty() && (before == null || !before.leaderHint().equals(shard.leaderHint()))) {
                leaders.put(shard.id(), shard.leaderHint());
            }
        }
        lastHints = next.shards;
        sawRevision(next.revision);
        if (map == null || next.incarnation > map.incarnation || next.incarnation == map.incarnation && next.revision >= map.revision) {
            adopt(next);
        }
        return null;
    }

    /** Asks the next node for the topology, besides the watch. */
    void refresh() {
        if (fetching) {
            return;
        }
        fetching = true;
        calls.once(way(++refreshes), ClusterGrpc.getGetTopologyMethod(), GetTopologyRequest.getDefaultInstance(), 2000,
                (topology, failure) -> {
                    fetching = false;
                    if (failure == null) {
                        learn(topology);
                    }
                });
    }

    /** Picks the believed leader of a key group's shard, or else its replicas in turn. */
    Route route(int group) {
        Shard shard = map().ofGroup(group);
        String node = leaders.getOrDefault(shard.id(), "");
        if (!map().addresses.containsKey(node) && !shard.replicas().isEmpty()) {
            node = shard.replicas().get(Math.floorMod(turns.merge(shard.id(), 1, Integer::sum), shard.replicas().size()));
        }
        return new Route(shard, map().incarnation, node, ways.to(node));
    }

    void answered(Route route) {
        leaders.put(route.shard().id(), route.node());
    }

    /** Notes that a node does not serve a shard. Returns whether the hint names another node. */
    boolean misrouted(Route route, String hint) {
        if (!hint.isEmpty() && !hint.equals(route.node())) {
            leaders.put(route.shard().id(), hint);
            return true;
        }
        leaders.remove(route.shard().id(), route.node());
        return false;
    }

    /** Whether another node than the route's is now believed to lead. */
    boolean superseded(Route route) {
        String leader = leaders.get(route.shard().id());
        return leader != null && !leader.equals(route.node());
    }

    long revision() {
        return revision;
    }

    void sawRevision(long seen) {
        revision = Math.max(revision, seen);
    }

    long barrier() {
        return barrier;
    }

    void sawBarrier(long seen) {
        barrier = Math.max(barrier, seen);
    }

    private void fetchFirst() {
        if (fetching) {
            return;
        }
        fetching = true;
        calls.call(ClusterGrpc.getGetTopologyMethod(), GetTopologyRequest.getDefaultInstance(), Loop.now() + timeout, this::learn,
                (topology, failure) -> {
                    fetching = false;
                    if (failure != null && !failure.is("deadline")) {
                        release(failure.with(Outcome.NOT_APPLIED));
                    } else if (!waiters.isEmpty()) {
                        fetchFirst();
                    }
                });
    }

    private void adopt(ShardMap next) {
        if (map == null) {
            loop.execute(() -> watch(ways.all().indexOf(calls.order().get(0))));
            loop.every(REFRESH_MILLIS, this::refresh);
        }
        map = next;
        connections.belongTo(next.cluster);
        leaders.keySet().retainAll(next.shards.keySet());
        turns.keySet().retainAll(next.shards.keySet());
        ways.use(next.addresses);
        onChange.run();
        release(null);
    }

    private void release(@Nullable Failure failure) {
        List<Waiter> all = List.copyOf(waiters);
        waiters.clear();
        all.forEach(waiter -> waiter.then().accept(failure));
    }

    private Way way(int turn) {
        return ways.all().get(Math.floorMod(turn, ways.all().size()));
    }

    private void watch(int turn) {
        ClientCall<?, ?> call = connections.ask(way(turn), ClusterGrpc.getWatchTopologyMethod(),
                GetTopologyRequest.getDefaultInstance(), CallOptions.DEFAULT, new Connections.Listener<>() {
                    @Override
                    public void message(Topology topology) {
                        learn(topology);
                    }

                    @Override
                    public void ended(@Nullable Failure failure) {
                        loop.after(REWATCH_MILLIS, () -> watch(turn + 1));
                    }
                });
        watch = new Watch(way(turn), call);
    }
}
