package io.keelstate.client.internal;

import static java.util.Objects.requireNonNull;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.keelstate.client.Outcome;
import io.keelstate.client.internal.Metrics.Operation;
import io.keelstate.client.internal.Router.Route;
import java.util.ArrayList;
import java.util.List;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import javax.annotation.Nullable;
import keelstate.v1.Common.Range;
import keelstate.v1.StateGrpc;
import keelstate.v1.StateOuterClass.ScanItem;
import keelstate.v1.StateOuterClass.ScanPage;
import keelstate.v1.StateOuterClass.ScanRequest;

/** Collects the items of one key, or of all shards in turn. A broken stream starts its shard again, so each is from one instant. */
final class Scan {
    private final Network network;
    private final ScanRequest request;
    private final OptionalInt hash;
    private final Era era;
    private final long deadline;
    /** A stream that delivers may outlast the deadline, but may not be silent for longer than this. */
    private final long pageMillis;
    private final CompletableFuture<List<ScanItem>> future;
    private final Pacer pacer;
    private final List<ScanItem> items = new ArrayList<>();
    private int nextGroup;
    private long incarnation;

    Scan(Network network, ScanRequest request, OptionalInt hash, Era era, long deadline, CompletableFuture<List<ScanItem>> future) {
        this.network = network;
        this.request = request;
        this.hash = hash;
        this.era = era;
        this.deadline = deadline;
        pageMillis = Math.min(Limits.ATTEMPT_MILLIS, deadline - Loop.now());
        this.future = future;
        pacer = new Pacer(network, Operation.SCAN);
    }

    void start() {
        network.router.ready(deadline, failure -> {
            if (failure == null) {
                attempt();
            } else {
                fail(failure);
            }
        });
    }

    private void attempt() {
        if (future.isDone()) {
            return;
        }
        ShardMap map = network.router.map();
        if (map.incarnation != incarnation) { // do not join what was with what is
            incarnation = map.incarnation;
            items.clear();
            nextGroup = 0;
        }
        Route route = network.router.route(hash.isPresent() ? map.group(hash.getAsInt()) : nextGroup);
        if (!route.dialable()) {
            failed(route, route.unreachable());
            return;
        }
        ScanRequest.Builder wire = request.toBuilder().setShard(route.shard().id()).setEpoch(route.shard().epoch())
                .setIncarnation(incarnation).setMetadataRevision(network.router.revision());
        if (hash.isEmpty()) {
            wire.setRange(Range.newBuilder().setLo(nextGroup).setHi(route.shard().hi()));
        } else if (!request.getFilterKey()) {
            int group = map.group(hash.getAsInt());
            wire.setRange(Range.newBuilder().setLo(group).setHi(group + 1));
        }
        Stream stream = new Stream(route);
        stream.call = network.connections.ask(route.way(), StateGrpc.getScanMethod(), wire.build(),
                CallOptions.DEFAULT, stream);
        stream.awaitPage(Math.min(Limits.ATTEMPT_MILLIS, deadline - Loop.now()));
    }

    private void failed(Route route, Failure failure) {
        if (!pacer.worthRepeating(route, failure)) {
            fail(failure);
            return;
        }
        pacer.failed(route, failure);
        if (Loop.now() >= deadline) {
            fail(Failure.expired(pacer.why()));
        } else {
            network.loop.after(Math.min(pacer.nextPause(), deadline - Loop.now()), this::attempt);
        }
    }

    private void fail(Failure failure) {
        future.completeExceptionally(failure.with(Outcome.NOT_APPLIED).exception());
    }

    private final class Stream implements Connections.Listener<ScanPage> {
        private final Route route;
        private final List<ScanItem> got = new ArrayList<>();
        @Nullable
        private ClientCall<ScanRequest, ScanPage> call;
        @Nullable
        private Future<?> timer;
        private boolean silent;

        Stream(Route route) {
            this.route = route;
        }

        void awaitPage(long millis) {
            timer = network.loop.after(millis, () -> {
                silent = true;
                requireNonNull(call).cancel("no page in time", null);
            });
        }

        @Override
        public void message(ScanPage page) {
            requireNonNull(timer).cancel(false);
            awaitPage(pageMillis);
            network.router.sawBarrier(page.getToken().getBarrier());
            got.addAll(page.getItemsList());
        }

        @Override
        public void ended(@Nullable Failure failure) {
            requireNonNull(timer).cancel(false);
            if (failure != null) {
                failed(route, silent ? Failure.silent(route.way()) : failure);
                return;
            }
            pacer.answered(route);
            items.addAll(got);
            nextGroup = route.shard().hi();
            if (hash.isPresent() || nextGroup == network.router.map().keyGroups()) {
                era.saw(incarnation);
                future.complete(items);
            } else {
                attempt();
            }
        }
    }
}
