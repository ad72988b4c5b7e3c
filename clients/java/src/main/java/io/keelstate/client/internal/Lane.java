package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.Outcome;
import io.keelstate.client.internal.Metrics.Operation;
import io.keelstate.client.internal.Router.Route;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Set;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass.WriteRequest;
import keelstate.v1.StateOuterClass.WriteResult;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Carries a session's writes to one shard, in the order of their numbers.
 *
 * <p>While it flows, a part is sent behind those in flight and names its predecessor. After a failure it is broken:
 * nothing is sent until all attempts are answered or given up. Then it starts again from the first open part.
 */
final class Lane {
    private static final Logger LOG = LoggerFactory.getLogger(Lane.class);
    /** Below the number of records that a shard keeps of a session. */
    private static final int WINDOW = 512;
    private static final int WINDOW_BYTES = 16 << 20;
    private static final int MAX_INTERNAL_ERRORS = 3;
    /** These hold for all attempts: the session records them, or each attempt would get them. */
    private static final Set<String> CONCLUSIVE = Set.of("precondition_failed", "invalid_argument", "too_large",
            "wrong_kind", "out_of_range", "conflict", "not_found", "unsupported", "session_forgotten_number");

    final Shard shard;
    final Throttling throttling;
    private final Session session;
    private final Network network;
    private final Pacer pacer;
    /** From the first open part to the last one sent. A resolved part stays until those before it are resolved. */
    private final ArrayDeque<Part> window = new ArrayDeque<>();
    private final ArrayDeque<Part> backlog = new ArrayDeque<>();
    @Nullable
    private Route route;
    private int inFlight;
    private long bytesInFlight;
    private long progress;
    private boolean broken;
    private boolean pausing;
    private boolean ended;
    private boolean withdrawn;

    Lane(Session session, Network network, Shard shard, Throttling throttling) {
        this.throttling = throttling;
        this.session = session;
        this.network = network;
        this.shard = shard;
        pacer = new Pacer(network, Operation.WRITE);
    }

    /** Takes a part whose number is not below any other here. {@link #advance} sends it. */
    void add(Part part) {
        part.lane = this;
        backlog.add(part);
    }

    /** What holds the lane up. */
    @Nullable
    Failure why() {
        return pacer.why() != null || route == null ? pacer.why() : pacer.silence(route);
    }

    /** Sends what may be sent, or begins the pause before a retry. */
    void advance() {
        trim();
        while (!ended && !broken && !backlog.isEmpty() && hasRoom()) {
            Part part = backlog.remove();
            if (!part.resolved) {
                send(part);
            }
            window.add(part);
            trim();
        }
        if (!ended && broken && !pausing && inFlight == 0) {
            pausing = true;
            network.loop.after(pacer.nextPause(), this::resume);
        }
    }

    /** Takes the requests back from a node that keeps them without an answer. */
    void tick(long now) {
        if (inFlight > 0 && route != null && pacer.overdue(route, progress, now)) {
            LOG.warn("{} gave no answer to {} writes for shard {} in time; trying again",
                    route.way(), inFlight, shard.id());
            window.forEach(this::abandon);
            pacer.failed(route, Failure.silent(route.way()));
        }
        if (withdrawn) { // or they would pile up behind a part in doubt
            withdrawn = false;
            backlog.removeIf(part -> part.resolved && !part.gate);
        }
        advance();
    }

    /** Gives a part up for good. */
    void withdraw(Part part, Failure why) {
        abandon(part);
        withdrawn = true;
        session.resolve(part, why.with(part.outcome()));
    }

    /** Ends the lane and returns its open parts. */
    List<Part> end() {
        ended = true;
        window.forEach(this::abandon);
        List<Part> open = new ArrayList<>(window);
        open.addAll(backlog);
        open.removeIf(part -> part.resolved);
        window.clear();
        backlog.clear();
        return open;
    }

    /** Stops waiting for the part's attempt, if it has one in flight. The parts behind it are then sent again. */
    private void abandon(Part part) {
        if (part.ticket != null) {
            part.maybe |= part.ticket.sent();
            part.ticket.drop();
            landed(part);
            broken = true;
        }
    }

    private void trim() {
        while (!window.isEmpty() && window.peek().resolved) {
            window.remove();
        }
        while (!backlog.isEmpty() && backlog.peek().resolved && (window.isEmpty() || !backlog.peek().gate)) {
            backlog.remove();
        }
    }

    /** A retry probes with one part, which leaves few in doubt if the shard map changes meanwhile. */
    private boolean hasRoom() {
        if (inFlight > 0 && route != null && !route.way().equals(network.ways.to(route.node()))) {
            return false; // the old way drains first, so that nothing overtakes it
        }
        return window.isEmpty() || !pacer.retrying() && !window.peekLast().gate && window.size() < WINDOW && bytesInFlight < WINDOW_BYTES;
    }

    private void resume() {
        pausing = false;
        broken = false;
        while (!window.isEmpty()) {
            backlog.addFirst(window.removeLast());
        }
        advance();
    }

    private void send(Part part) {
        // All attempts in flight are at one node, or they could overtake each other.
        if (inFlight == 0) {
            route = network.router.route(shard.lo());
            progress = Loop.now();
        }
        Route to = requireNonNull(route);
        if (!to.dialable()) {
            pacer.failed(to, to.unreachable());
            broken = true;
            return;
        }
        WriteRequest.Builder request = WriteRequest.newBuilder()
                .setShard(shard.id()).setEpoch(to.shard().epoch()).setIncarnation(session.incarnation)
                .setSession(session.id).setSequence(part.number).setPrevious(previous())
                .setFloor(window.isEmpty() ? part.number : window.peek().number)
                .setBarrierSeen(network.router.barrier()).setMetadataRevision(network.router.revision())
                .setAtomic(part.call.atomic);
        part.ops.forEach(op -> request.addMutations(op.wire()));
        part.call.checks.forEach(check -> request.addPreconditions(check.wire()));
        part.ticket = network.write(to.way(), part.bytes, request,
                (result, failure) -> answer(part, to, result, failure));
        inFlight++;
        bytesInFlight += part.bytes;
    }

    /** The newest open number. A resolved part needs no place in the order. */
    private long previous() {
        for (Iterator<Part> parts = window.descendingIterator(); parts.hasNext();) {
            Part part = parts.next();
            if (!part.resolved) {
                return part.number;
            }
        }
        return 0;
    }

    private void landed(Part part) {
        part.ticket = null;
        inFlight--;
        bytesInFlight -= part.bytes;
    }

    private void answer(Part part, Route from, @Nullable WriteResult result, Failure streamFailure) {
        landed(part);
        progress = Loop.now();
        if (result == null) {
            if (streamFailure.is("permission_denied")) {
                session.resolve(part, streamFailure.with(part.outcome()));
            } else {
                retry(part, from, streamFailure);
            }
        } else {
            network.saw(result.getToken());
            if (result.hasError()) {
                refused(part, from, Failure.of(result.getError(), from.way()), result.getReplayed());
            } else {
                pacer.answered(from);
                throttling.applied(progress);
                session.resolve(part, null);
            }
        }
        advance();
    }

    private void refused(Part part, Route from, Failure failure, boolean replayed) {
        if (failure.is("session_ended")) {
            session.end(failure);
        } else if (failure.is("wrong_range") && failure.field().equals("atomic")) {
            pacer.answered(from);
            session.resolve(part, Part.DIVIDED);
        } else if (isFinal(part, failure)) {
            pacer.answered(from);
            boolean doubt = part.maybe && !replayed && !CONCLUSIVE.contains(failure.reason());
            Failure result = doubt ? failure.with(Outcome.UNKNOWN) : failure;
            session.resolve(part, result);
            if (failure.is("rolled_back")) {
                session.end(failure);
            }
        } else if (failure.is("internal") && ++part.internalErrors >= MAX_INTERNAL_ERRORS) {
            session.resolve(part, failure.with(Outcome.UNKNOWN));
        } else {
            retry(part, from, failure);
        }
    }

    /** Going by the failure's detail covers the reasons of later releases too. */
    private boolean isFinal(Part part, Failure failure) {
        if (failure.is("quota_exceeded")) {
            return throttling.ends(part, failure);
        }
        boolean refused = !failure.retryable() && failure.outcome() == Outcome.NOT_APPLIED;
        return refused && !failure.turnedAway() && !failure.is("closed") || CONCLUSIVE.contains(failure.reason());
    }

    private void retry(Part part, Route from, Failure failure) {
        part.maybe |= failure.outcome() != Outcome.NOT_APPLIED;
        pacer.failed(from, failure);
        throttling.refused(failure, Loop.now());
        broken = true;
        if (pacer.hopeless(from, failure)) {
            List<Part> all = new ArrayList<>(window);
            all.addAll(backlog);
            all.forEach(open -> withdraw(open, failure));
        }
    }
}
