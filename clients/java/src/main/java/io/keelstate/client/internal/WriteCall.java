package io.keelstate.client.internal;

import io.keelstate.client.Outcome;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;

/** One call of write, and what is known about its parts. */
final class WriteCall {
    /** Roughly the memory of a call and of a mutation beside their bytes. */
    private static final int OVERHEAD = 256;

    final CompletableFuture<Void> future = new CompletableFuture<>();
    final List<Op> ops;
    final List<Check> checks;
    final boolean atomic;
    final Era era;
    final long deadline;
    final long bytes;
    /** The parts that are not resolved. */
    final List<Part> open = new ArrayList<>(2);
    @Nullable
    private Failure failure;
    private boolean touched;

    WriteCall(List<Op> ops, List<Check> checks, boolean atomic, Era era, long deadline) {
        this.ops = ops;
        this.checks = checks;
        this.atomic = atomic;
        this.era = era;
        this.deadline = deadline;
        long size = 0;
        for (Op op : ops) {
            size += op.bytes();
            Limits.check("mutations", atomic ? size : op.bytes(), Limits.MESSAGE_BYTES - Limits.BATCH_BYTES);
        }
        for (Check check : checks) {
            size += check.bytes();
            Limits.check("preconditions", size, Limits.MESSAGE_BYTES - Limits.BATCH_BYTES);
        }
        bytes = size + (long) OVERHEAD * (1 + ops.size());
    }

    /** Cuts the call by shard and size. The parts of one shard are in the order of their mutations. */
    List<Part> cut(ShardMap map) {
        if (atomic) {
            Part whole = new Part(this);
            ops.forEach(op -> whole.add(op.at(whole.ops.size()), map));
            checks.forEach(check -> whole.add(check, map));
            return List.of(whole);
        }
        List<Part> parts = new ArrayList<>();
        Map<Long, Part> filling = new HashMap<>();
        int ordinal = 0;
        for (Op op : ops) {
            long shard = map.ofHash(op.hash()).id();
            Part part = filling.get(shard);
            if (part == null || !part.fits(op)) {
                part = new Part(this);
                parts.add(part);
                filling.put(shard, part);
            }
            part.add(op.at(ordinal++), map);
        }
        return parts;
    }

    /** Takes in the result of a part; null is a success. */
    void note(@Nullable Failure result) {
        touched |= result == null || result.outcome() != Outcome.NOT_APPLIED;
        if (result != null && (failure == null || result.is("rolled_back") || result.is("session_ended") && !failure.is("rolled_back"))) {
            failure = result;
        }
    }

    /** The result of the whole call, which is "not applied" only if no part may have been. */
    @Nullable
    Failure result() {
        if (failure != null && touched && failure.outcome() == Outcome.NOT_APPLIED) {
            return failure.with(Outcome.UNKNOWN).adding("other parts of the write may have been applied");
        }
        return failure;
    }
}
