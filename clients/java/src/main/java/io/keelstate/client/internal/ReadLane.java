package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import io.keelstate.client.internal.Metrics.Operation;
import io.keelstate.client.internal.Router.Route;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import javax.annotation.Nullable;
import keelstate.v1.Common.Token;
import keelstate.v1.StateOuterClass.Answer;
import keelstate.v1.StateOuterClass.ReadRequest;
import keelstate.v1.StateOuterClass.ReadResult;

/** Carries queries to one shard. Few requests are in flight, so the queries that come meanwhile share the next one. */
final class ReadLane {
    private static final int IN_FLIGHT = 2;
    /** Where the time goes to the network, requests overlap instead. */
    private static final int IN_FLIGHT_FAR = 16;
    private static final int QUERIES = 1000;
    /** A node shrinks the pages of a request that may answer more. */
    private static final int ANSWER_BYTES = 8 << 20;
    private static final int MAX_BROKEN_STREAMS = 3;

    final Shard shard;
    private final Network network;
    private final Pacer pacer;
    private final ArrayDeque<Read> waiting = new ArrayDeque<>();
    private final List<Request> flying = new ArrayList<>();
    private final Distance distance = new Distance();
    private boolean scheduled;
    private boolean overlapScheduled;

    private static final class Request {
        final List<Read> reads = new ArrayList<>();
        final long started = Loop.now();
        final Route route;
        /** Null until it is in flight. */
        @Nullable
        Pipe.Ticket ticket;

        Request(Route route) {
            this.route = route;
        }
    }

    ReadLane(Network network, Shard shard) {
        this.network = network;
        this.shard = shard;
        pacer = new Pacer(network, Operation.READ);
    }

    void add(Read read) {
        waiting.add(read);
        if (!scheduled && flying.size() < IN_FLIGHT) {
            scheduled = true;
            network.loop.execute(this::flush); // behind the reads that are already on their way to the loop
        }
        overlapSoon();
    }

    private void overlapSoon() {
        if (scheduled || overlapScheduled || waiting.isEmpty() || flying.isEmpty() || flying.size() >= IN_FLIGHT_FAR
                || distance.gap() == 0) {
            return;
        }
        overlapScheduled = true;
        network.loop.after(flying.get(flying.size() - 1).started + distance.gap() - Loop.now(), () -> {
            overlapScheduled = false;
            if (!scheduled && !waiting.isEmpty()) {
                send();
                overlapSoon();
            }
        });
    }

    boolean busy() {
        return !waiting.isEmpty() || !flying.isEmpty();
    }

    void tick(long now) {
        for (Request request : List.copyOf(flying)) {
            if (pacer.overdue(request.route, request.started, now)) {
                requireNonNull(request.ticket).drop();
                flying.remove(request);
                retry(request, Failure.silent(request.route.way()));
            } else {
                Failure why = pacer.silence(request.route);
                request.reads.forEach(read -> expire(read, now, why));
            }
        }
        waiting.removeIf(read -> expire(read, now, pacer.why()));
    }

    /** Empties the lane and returns its queries. */
    List<Read> end() {
        List<Read> open = new ArrayList<>();
        for (Request request : flying) {
            requireNonNull(request.ticket).drop();
            open.addAll(request.reads);
        }
        open.addAll(waiting);
        flying.clear();
        waiting.clear();
        return open;
    }

    private static boolean expire(Read read, long now, @Nullable Failure why) {
        if (read.deadline <= now && !read.future.isDone()) {
            read.fail(Failure.expired(why));
        }
        return read.future.isDone();
    }

    private void flush() {
        scheduled = false;
        while (!scheduled && !waiting.isEmpty() && flying.size() < IN_FLIGHT) {
            send();
        }
        overlapSoon();
    }

    private void send() {
        Route route = network.router.route(shard.lo());
        Request request = new Request(route);
        ReadRequest.Builder wire = ReadRequest.newBuilder();
        int bytes = 64;
        int answers = 0;
        int keys = 0;
        while (!waiting.isEmpty() && request.reads.size() < QUERIES) {
            Read next = waiting.peek();
            answers += next.answerBytes();
            keys += next.query.getBranch().getKeysCount();
            if (!request.reads.isEmpty() && (next.alone || request.reads.get(0).alone
                    || bytes + next.bytes > Limits.CUT_BYTES || answers > ANSWER_BYTES || keys > Limits.ITEMS)) {
                break;
            }
            bytes += next.bytes;
            request.reads.add(waiting.remove());
            wire.addQueries(next.query);
        }
        if (!route.dialable()) {
            retry(request, route.unreachable());
            return;
        }
        wire.setShard(shard.id()).setEpoch(route.shard().epoch()).setIncarnation(route.incarnation())
                .setMetadataRevision(network.router.revision());
        Token position = network.positions.of(route);
        if (position != null && request.reads.stream().allMatch(read -> read.own)) {
            wire.getReplicaBuilder().setAtLeast(position);
        }
        flying.add(request);
        request.ticket = network.read(route.way(), bytes, wire, (result, failure) -> answer(request, result, failure));
    }

    private void answer(Request request, @Nullable ReadResult result, Failure streamFailure) {
        flying.remove(request);
        if (result == null) {
            failed(request, streamFailure, true);
        } else if (result.hasError()) {
            failed(request, Failure.of(result.getError(), request.route.way()), false);
        } else if (result.getAnswersCount() != request.reads.size()) {
            failed(request, Failure.of("internal", request.route.way() + " answered another number of queries"), false);
        } else {
            pacer.answered(request.route);
            distance.answered(Loop.now() - request.started, Loop.now());
            network.saw(result.getToken());
            for (int i = 0; i < request.reads.size(); i++) {
                deliver(request, request.reads.get(i), result.getAnswers(i));
            }
        }
        if (!scheduled) {
            flush();
        }
    }

    private void deliver(Request request, Read read, Answer answer) {
        if (!answer.hasError()) {
            read.era.saw(request.route.incarnation());
            read.future.complete(answer);
        } else if (answer.getError().getReason().equals("too_large") && request.reads.size() > 1) {
            read.alone = true; // the other answers may have taken its room
            waiting.add(read);
        } else {
            read.fail(Failure.of(answer.getError(), request.route.way()));
        }
    }

    private void failed(Request request, Failure failure, boolean ofStream) {
        boolean again = pacer.worthRepeating(request.route, failure)
                || ofStream && !failure.turnedAway() && ++request.reads.get(0).brokenStreams < MAX_BROKEN_STREAMS;
        if (again) {
            retry(request, failure);
        } else if (request.reads.size() == 1 || failure.turnedAway()) {
            request.reads.forEach(read -> read.fail(failure));
        } else {
            request.reads.forEach(read -> read.alone = true);
            putBack(request);
        }
    }

    private void retry(Request request, Failure failure) {
        pacer.failed(request.route, failure);
        putBack(request);
        if (!scheduled) {
            scheduled = true;
            network.loop.after(pacer.nextPause(), this::flush);
        }
    }

    private void putBack(Request request) {
        for (int i = request.reads.size() - 1; i >= 0; i--) {
            if (!request.reads.get(i).future.isDone()) {
                waiting.addFirst(request.reads.get(i));
            }
        }
    }
}
