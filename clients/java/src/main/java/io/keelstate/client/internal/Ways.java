package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Keeps the way to each member: its advertised address, or a detour while only that works. */
final class Ways {
    private static final Logger LOG = LoggerFactory.getLogger(Ways.class);
    private static final long SEARCH_GAP_MILLIS = 500;
    private static final long RETURN_MILLIS = 5000;

    private final Loop loop;
    private final Connections connections;
    private final Metrics metrics;
    private final List<Way> endpoints;
    private final Map<String, Member> members = new LinkedHashMap<>();
    private List<Way> all;
    private int detours;
    private boolean closed;

    private static final class Member {
        final String id;
        final Way direct;
        Way way;
        boolean shared;
        /** It needs another search. */
        boolean suspect;
        boolean searching;
        /** A search has had a clear result. */
        boolean known;
        /** When its last search ended, or -1. */
        long searchedAt = -1;
        /** Why that search found no way, or empty. */
        String trouble = "";

        Member(String id, String address) {
            this.id = id;
            direct = Way.direct(address);
            way = direct;
        }
    }

    Ways(Loop loop, Connections connections, List<String> endpoints, Metrics metrics) {
        this.metrics = metrics;
        this.loop = loop;
        this.connections = connections;
        this.endpoints = endpoints.stream().map(Way::direct).toList();
        all = this.endpoints;
    }

    /** The endpoints, and then the ways to the members. */
    List<Way> all() {
        return all;
    }

    /** Takes the advertised addresses by node id. */
    void use(Map<String, String> addresses) {
        List<Way> before = all;
        members.values().removeIf(member -> !member.direct.address().equals(addresses.get(member.id)));
        addresses.forEach((id, address) -> {
            Member member = members.computeIfAbsent(id, key -> new Member(id, address));
            boolean shared = Collections.frequency(addresses.values(), address) > 1;
            member.suspect |= shared != member.shared;
            member.shared = shared;
        });
        changed();
        before.stream().filter(way -> !all.contains(way))
                .forEach(way -> connections.drop(way, "the node has left or moved"));
    }

    /** The way for a request, which does not wait for the first search. */
    Way to(String node) {
        Member member = members.get(node);
        if (member == null) {
            return Way.NONE;
        }
        if (member.searchedAt < 0) {
            search(member);
        }
        return member.way;
    }

    /** Whether a refusal on this way is the node's last word, and not perhaps that of a stranger at its address. */
    boolean settled(String node, Way way) {
        Member member = members.get(node);
        return member != null && member.known && member.way.equals(way);
    }

    void failed(Way way, Failure failure) {
        if (failure.unreached() || failure.turnedAway() || failure.isStranger()) {
            members.values().forEach(member -> member.suspect |= member.way.equals(way));
        }
    }

    void answered(String node) {
        Member member = members.get(node);
        if (member != null) {
            member.trouble = "";
        }
    }

    /** Adds what else has been tried to a failure to reach the node. */
    Failure explained(String node, Failure failure) {
        Member member = members.get(node);
        return member == null || member.trouble.isEmpty() || !failure.unreached() ? failure
                : failure.adding("no detour works either: " + member.trouble);
    }

    void tick(long now) {
        for (Member member : members.values()) {
            long age = now - member.searchedAt;
            if (member.searchedAt < 0 ? member.suspect || detours > 0
                    : member.suspect && age >= SEARCH_GAP_MILLIS || member.way.isDetour() && age >= RETURN_MILLIS) {
                search(member);
            }
        }
    }

    void close() {
        closed = true;
        changed();
    }

    private void search(Member member) {
        if (member.searching || closed) {
            return;
        }
        member.searching = true;
        member.suspect = false;
        Search.Goal goal = new Search.Goal(member.id, member.direct, member.shared, member.way);
        new Search(loop, connections, endpoints, goal, result -> {
            if (!closed && members.get(member.id) == member) {
                searched(member, result);
            }
        }).start();
    }

    private void searched(Member member, Search.Result result) {
        member.searching = false;
        member.searchedAt = Loop.now();
        Way found = result.found();
        member.known |= found != null || !timedOut(result.failures());
        member.trouble = found == null && result.failures().size() > 1 ? Failure.list(result.failures()) : "";
        if (found == null || found.equals(member.way)) {
            return;
        }
        if (detours == 0) {
            LOG.warn("Taking a detour to {}, because its advertised address does not lead to it: {}. "
                    + "For full speed, give the nodes an --advertise-grpc-addr that this client can reach",
                    found, requireNonNull(result.failures().get(member.direct)).at(member.direct));
        }
        Way left = member.way;
        member.way = found;
        member.suspect = false;
        changed();
        // A way that works is closed when its calls have ended.
        if (result.failures().containsKey(left) && !result.alive().contains(left)) {
            connections.drop(left, "it does not lead to the node");
        }
    }

    /** Whether a search may have missed a detour only because that, or every endpoint, was slow. */
    private boolean timedOut(Map<Way, Failure> failures) {
        List<Way> silent = failures.entrySet().stream().filter(entry -> entry.getValue().is("deadline"))
                .map(Map.Entry::getKey).toList();
        return silent.containsAll(endpoints) || silent.stream().anyMatch(Way::isDetour);
    }

    private void changed() {
        all = Stream.concat(endpoints.stream(), members.values().stream().map(member -> member.way))
                .distinct().toList();
        int now = closed ? 0 : (int) all.stream().filter(Way::isDetour).count();
        if (now == 0 && detours > 0 && !closed) {
            LOG.info("The last detour has ended; the client uses the nodes' advertised addresses again");
        }
        metrics.detours(now - detours);
        detours = now;
    }
}
