package io.keelstate.client.internal;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import javax.annotation.Nullable;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass.KeepAliveSessionRequest;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** The client's identity towards the shards. Under its numbers each write is applied at most once. */
final class Session {
    private static final Logger LOG = LoggerFactory.getLogger(Session.class);

    final long id;
    /** The only one in which the session's writes can apply. */
    final long incarnation;
    private final long lease;
    private final Network network;
    private final Settings settings;
    private final Consumer<WriteCall> decided;
    private final Map<Long, Lane> lanes = new HashMap<>();
    private long lastNumber;
    private boolean ended;

    /** {@code decided} gets each call once all its parts are resolved. */
    Session(long id, long incarnation, long lease, Network network, Settings settings, Consumer<WriteCall> decided) {
        this.settings = settings;
        this.id = id;
        this.incarnation = incarnation;
        this.lease = lease;
        this.network = network;
        this.decided = decided;
        network.loop.after(lease / 3, this::keepAlive);
    }

    boolean ended() {
        return ended;
    }

    void write(WriteCall call) {
        ShardMap map = network.router.map();
        List<Part> parts = call.cut(map);
        call.open.addAll(parts);
        for (Part part : parts) {
            if (part.divided(map)) {
                resolve(part, Part.DIVIDED);
            } else {
                part.number = ++lastNumber;
                Lane lane = lane(map.ofGroup(part.lo));
                lane.add(part);
                lane.advance();
            }
        }
    }

    /** Makes the result of a part final; null is a success. */
    void resolve(Part part, @Nullable Failure failure) {
        if (part.resolved) {
            return;
        }
        part.resolved = true;
        part.call.note(failure);
        part.call.open.remove(part);
        if (part.call.open.isEmpty()) {
            decided.accept(part.call);
        }
    }

    void tick(long now) {
        lanes.values().forEach(lane -> lane.tick(now));
    }

    /**
     * Moves the open parts of all lanes whose shard has changed to new lanes. It is one step, so the first request to
     * a merged shard has the floor of both sides.
     */
    void remap(ShardMap map) {
        List<Part> moved = new ArrayList<>();
        for (Iterator<Lane> all = lanes.values().iterator(); all.hasNext();) {
            Lane lane = all.next();
            if (!lane.shard.sameAs(map.ofGroup(lane.shard.lo()))) {
                all.remove();
                lane.end().forEach(part -> carryOver(part, lane.shard, map, moved));
            }
        }
        moved.sort(Comparator.comparingLong(part -> part.number));
        for (Part part : moved) {
            Lane lane = lane(map.ofGroup(part.lo));
            lane.throttling.inherit(part.lane().throttling);
            lane.add(part);
        }
        lanes.values().forEach(Lane::advance);
    }

    /** Fails all open parts, with an unknown outcome if they may have been applied. */
    void end(Failure why) {
        ended = true;
        List<Part> open = new ArrayList<>();
        lanes.values().forEach(lane -> open.addAll(lane.end()));
        lanes.clear();
        open.sort(Comparator.comparingLong(part -> part.number));
        open.forEach(part -> resolve(part, why.with(part.outcome())));
    }

    private void carryOver(Part part, Shard from, ShardMap map, List<Part> moved) {
        if (part.divided(map) && !part.maybe) {
            resolve(part, Part.DIVIDED);
            return;
        }
        for (Part next : part.recut(map)) {
            // After a merge the shard may have a record of the number from one side only.
            // A divided atomic part only asks for its outcome and leaves no record.
            boolean merged = !from.covers(map.ofGroup(next.lo));
            next.gate |= merged && (next.maybe || next.piece) || next.divided(map);
            moved.add(next);
        }
    }

    private Lane lane(Shard shard) {
        return lanes.computeIfAbsent(shard.id(), key -> new Lane(this, network, shard, new Throttling(settings)));
    }

    private void keepAlive() {
        if (ended) {
            return;
        }
        long started = Loop.now();
        KeepAliveSessionRequest request = KeepAliveSessionRequest.newBuilder().setId(id).build();
        long until = started + Math.max(lease / 3, 1000);
        var method = ClusterGrpc.getKeepAliveSessionMethod();
        network.calls.call(method, request, until, network.metrics.follow((answer, failure) -> {
            if (failure != null && !ended) {
                LOG.warn("Session {} was not renewed: {}: {}", id, failure.reason(), failure.text());
                if (failure.is("session_ended")) {
                    end(failure);
                }
            }
            network.loop.after(started + lease / 3 - Loop.now(), this::keepAlive);
        }));
    }
}
