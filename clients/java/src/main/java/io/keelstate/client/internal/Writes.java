package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Outcome;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import javax.annotation.Nullable;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass.CloseSessionRequest;
import keelstate.v1.ClusterOuterClass.GetTopologyRequest;
import keelstate.v1.ClusterOuterClass.OpenSessionRequest;

/** Gives write calls a session in the order of their arrival, and completes their futures. */
final class Writes {
    private static final long CLOSE_MILLIS = 2000;

    private final Network network;
    private final Settings settings;
    private final Room room;
    private final ArrayDeque<WriteCall> waiting = new ArrayDeque<>();
    /** The calls in a session whose future is open, oldest first. */
    private final Set<WriteCall> running = new LinkedHashSet<>();
    /** Calls whose session has ended. The next session tells whether a rollback was the cause. */
    private final ArrayDeque<WriteCall> unexplained = new ArrayDeque<>();
    private volatile Era era = new Era();
    @Nullable
    private Session session;
    private boolean opening;
    private boolean closed;

    Writes(Network network, Settings settings, Room room) {
        this.network = network;
        this.settings = settings;
        this.room = room;
    }

    /** Any thread may call this. */
    Era era() {
        return era;
    }

    void write(WriteCall call) {
        waiting.add(call);
        dispatch();
    }

    void cancelled(WriteCall call) {
        if (running.contains(call)) {
            expire(call);
        }
    }

    void mapChanged(ShardMap map) {
        if (session == null || session.ended()) {
            return;
        }
        if (session.incarnation < map.incarnation) {
            session.end(Era.undone(map.incarnation));
        } else {
            session.remap(map);
        }
    }

    boolean busy() {
        return !waiting.isEmpty() || !running.isEmpty() || !unexplained.isEmpty();
    }

    void tick(long now) {
        while (!waiting.isEmpty() && waiting.peek().deadline <= now) {
            refuse(waiting.remove(), Failure.expired(network.calls.lastFailure()));
        }
        // They came in the order in which they were decided, which is not that of their deadlines.
        for (WriteCall call : unexplained.stream().filter(call -> call.deadline <= now).toList()) {
            unexplained.remove(call);
            complete(call, call.result());
        }
        List<WriteCall> expired = new ArrayList<>();
        for (WriteCall call : running) {
            if (call.deadline > now) {
                break;
            }
            if (!call.open.stream().allMatch(part -> part.lane().throttling.excuses(now))) {
                expired.add(call);
            }
        }
        expired.forEach(this::expire);
        if (session != null) {
            session.tick(now);
        }
    }

    /** Fails what is open, and closes the session within a bounded time. */
    void close(Runnable then) {
        closed = true;
        giveUp(Failure.CLOSED);
        if (session == null || session.ended()) {
            then.run();
            return;
        }
        session.end(Failure.CLOSED);
        // If it fails, the lease ends the session.
        network.calls.call(ClusterGrpc.getCloseSessionMethod(), CloseSessionRequest.newBuilder().setId(session.id).build(),
                Loop.now() + CLOSE_MILLIS, network.metrics.follow((answer, failure) -> then.run()));
    }

    private void dispatch() {
        if (session == null || session.ended()) {
            open();
            return;
        }
        while (!unexplained.isEmpty()) {
            WriteCall call = unexplained.remove();
            Failure ended = requireNonNull(call.result());
            complete(call, call.era.before(session.incarnation) ? Era.undone(session.incarnation).with(ended.outcome()) : ended);
        }
        while (!waiting.isEmpty()) {
            WriteCall call = waiting.remove();
            if (call.era.before(session.incarnation)) {
                refuse(call, Era.undone(session.incarnation));
            } else {
                call.era.saw(session.incarnation);
                running.add(call);
                session.write(call);
            }
        }
    }

    private void open() {
        if (opening || closed || waiting.isEmpty() && unexplained.isEmpty()) {
            return;
        }
        opening = true;
        long deadline = Loop.now() + settings.timeoutMillis();
        OpenSessionRequest request = OpenSessionRequest.newBuilder().setLeaseMs(settings.leaseMillis()).build();
        // A session whose answer is lost runs out by its lease.
        var method = ClusterGrpc.getOpenSessionMethod();
        network.call(method, request, deadline, network.metrics.follow((opened, failure) -> {
            if (failure != null) {
                notOpened(failure);
                return;
            }
            // This topology has the session's incarnation, or a later one in which the session applies nothing.
            GetTopologyRequest at = GetTopologyRequest.newBuilder().setMinRevision(opened.getRevision()).build();
            network.calls.call(ClusterGrpc.getGetTopologyMethod(), at, deadline, network.router::learn, (topology, unknown) -> {
                if (unknown != null || closed) {
                    notOpened(closed ? Failure.CLOSED : unknown);
                    return;
                }
                opening = false;
                session = new Session(opened.getId(), topology.getIncarnation(), opened.getLeaseMs(), network, settings,
                        this::decided);
                mapChanged(network.router.map());
                dispatch();
            });
        }));
    }

    private void notOpened(Failure failure) {
        opening = false;
        if (failure.is("deadline")) {
            open(); // each call has its own deadline
        } else {
            giveUp(failure);
        }
    }

    private void giveUp(Failure failure) {
        while (!unexplained.isEmpty()) {
            WriteCall call = unexplained.remove();
            complete(call, call.result());
        }
        while (!waiting.isEmpty()) {
            refuse(waiting.remove(), failure);
        }
    }

    /** Withdraws the parts that no attempt can have applied. The others keep their place in the order until they are resolved. */
    private void expire(WriteCall call) {
        for (Part part : List.copyOf(call.open)) {
            Failure failure = Failure.expired(part.lane().why()).with(part.outcome());
            if (failure.outcome() == Outcome.NOT_APPLIED) {
                part.lane().withdraw(part, failure);
            } else {
                call.note(failure);
            }
        }
        if (running.remove(call)) {
            complete(call, call.result());
        }
    }

    private void decided(WriteCall call) {
        room.give(call.bytes);
        if (!running.remove(call)) {
            return; // it has expired
        }
        Failure failure = call.result();
        if (failure != null && failure.is("session_ended") && !closed) {
            unexplained.add(call);
            open();
        } else {
            complete(call, failure);
        }
    }

    private void refuse(WriteCall call, Failure failure) {
        room.give(call.bytes);
        complete(call, failure.with(Outcome.NOT_APPLIED));
    }

    private void complete(WriteCall call, @Nullable Failure failure) {
        if (failure == null) {
            call.future.complete(null);
            return;
        }
        if (failure.is("rolled_back") && call.era == era) {
            era = new Era();
        }
        call.future.completeExceptionally(failure.exception());
    }
}
