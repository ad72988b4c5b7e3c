package io.keelstate.client.internal;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;

/** Hands each query to the lane of its shard. */
final class Reads {
    private final Network network;
    private final Map<Kind, ReadLane> lanes = new HashMap<>();

    /** Background reads have lanes of their own, so that no other read waits behind their large answers. */
    private record Kind(long shard, boolean background) {}

    Reads(Network network) {
        this.network = network;
    }

    void read(Read read) {
        network.router.ready(read.deadline, failure -> {
            if (failure != null) {
                read.fail(failure);
                return;
            }
            Shard shard = network.router.map().ofHash(read.hash);
            Kind kind = new Kind(shard.id(), read.query.getBranch().getBackground());
            lanes.computeIfAbsent(kind, key -> new ReadLane(network, shard)).add(read);
        });
    }

    void mapChanged(ShardMap map) {
        List<Read> moved = new ArrayList<>();
        for (Iterator<ReadLane> all = lanes.values().iterator(); all.hasNext();) {
            ReadLane lane = all.next();
            if (!lane.shard.sameAs(map.ofGroup(lane.shard.lo()))) {
                all.remove();
                moved.addAll(lane.end());
            }
        }
        moved.forEach(this::read);
    }

    boolean busy() {
        return lanes.values().stream().anyMatch(ReadLane::busy);
    }

    void tick(long now) {
        lanes.values().forEach(lane -> lane.tick(now));
    }

    void close() {
        lanes.values().forEach(lane -> lane.end().forEach(read -> read.fail(Failure.CLOSED)));
    }
}
