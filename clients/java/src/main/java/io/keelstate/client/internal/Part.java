package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Outcome;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import javax.annotation.Nullable;

/** One request to one shard under one number of the session. */
final class Part {
    static final Failure DIVIDED = new Failure("invalid_argument", Outcome.NOT_APPLIED, false, "batch",
            "it is atomic but its keys are in different shards; keys of one key group always share a shard", "", 0);

    final WriteCall call;
    final List<Op> ops = new ArrayList<>();
    int lo = Integer.MAX_VALUE;
    int hi;
    int bytes = 128;
    long number;
    @Nullable
    Lane lane;
    /** The attempt in flight, or null. */
    @Nullable
    Pipe.Ticket ticket;
    boolean resolved;
    /** An attempt that is no longer in flight may have been applied. */
    boolean maybe;
    /** A split has left other parts with the same number. */
    boolean piece;
    /** The shard's record of this number does not prove that earlier ones were executed, so nothing is sent behind it. */
    boolean gate;
    int internalErrors;
    private int items;

    Part(WriteCall call) {
        this.call = call;
    }

    /** A part has a lane from when it is numbered. */
    Lane lane() {
        return requireNonNull(lane);
    }

    boolean fits(Op op) {
        return ops.size() < Limits.MUTATIONS && bytes + op.bytes() <= Limits.CUT_BYTES && items + op.items() <= Limits.ITEMS;
    }

    void add(Op op, ShardMap map) {
        ops.add(op);
        items += op.items();
        grow(op.bytes(), map.group(op.hash()));
    }

    void add(Check check, ShardMap map) {
        grow(check.bytes(), map.group(check.hash()));
    }

    boolean divided(ShardMap map) {
        return call.atomic && hi > map.ofGroup(lo).hi();
    }

    /** What a failure now means for this part. */
    Outcome outcome() {
        return maybe || ticket != null && ticket.sent() ? Outcome.UNKNOWN : Outcome.NOT_APPLIED;
    }

    /** Returns the parts that continue this one, with its number and ordinals. An atomic part stays whole. */
    List<Part> recut(ShardMap map) {
        if (call.atomic || hi <= map.ofGroup(lo).hi()) {
            return List.of(this);
        }
        Map<Long, Part> pieces = new LinkedHashMap<>();
        for (Op op : ops) {
            pieces.computeIfAbsent(map.ofHash(op.hash()).id(), shard -> new Part(call)).add(op, map);
        }
        for (Part next : pieces.values()) {
            next.number = number;
            next.lane = lane;
            next.maybe = maybe;
            next.gate = gate;
            next.piece = true;
        }
        call.open.remove(this);
        call.open.addAll(pieces.values());
        return List.copyOf(pieces.values());
    }

    private void grow(int more, int group) {
        bytes += more;
        lo = Math.min(lo, group);
        hi = Math.max(hi, group + 1);
    }
}
