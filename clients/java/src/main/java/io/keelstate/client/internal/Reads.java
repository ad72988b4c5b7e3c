package io.keelstate.client.internal;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;

/** Hands each query to the lane of its shard. */
final class Reads {
    private final Network network;
    private final Map<Way, ReadLane> lanes = new HashMap<>();

    /** Background reads have lanes of their own, so that no other read waits behind their large answers. */
    private record Way(long shard, boolean background) {}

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
            Way way = new Way(shard.id(), read.query.getBranch().getBackground());
            lanes.computeIfAbsent(way, key -> new ReadLane(network, shard)).add(read);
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

    void tick(long now) {
        lanes.values().forEach(lane -> lane.tick(now));
    }

    void close() {
        lanes.values().forEach(lane -> lane.end().forEach(read -> read.fail(Failure.CLOSED)));
    }
}
