package io.keelstate.client.internal;

import io.grpc.MethodDescriptor;
import io.keelstate.client.ClusterInfo;
import io.keelstate.client.Outcome;
import io.keelstate.client.internal.Metrics.Operation;
import java.util.HashSet;
import java.util.List;
import java.util.OptionalInt;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.function.ToLongFunction;
import javax.annotation.concurrent.GuardedBy;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass.DeclareStateRequest;
import keelstate.v1.ClusterOuterClass.DeclareStateResponse;
import keelstate.v1.ClusterOuterClass.GetTopologyRequest;
import keelstate.v1.ClusterOuterClass.ListStatesRequest;
import keelstate.v1.ClusterOuterClass.ListStatesResponse;
import keelstate.v1.ClusterOuterClass.Topology;
import keelstate.v1.Common.Declaration;
import keelstate.v1.StateOuterClass.Answer;
import keelstate.v1.StateOuterClass.Query;
import keelstate.v1.StateOuterClass.ScanItem;
import keelstate.v1.StateOuterClass.ScanRequest;

/** Passes calls from any thread to the loop. */
public final class Engine {
    private static final long TICK_MILLIS = 50;
    private static final long CLOSE_MILLIS = 3000;

    private final Settings settings;
    private final Network network;
    private final Room room;
    private final Writes writes;
    private final Reads reads;
    private final Silence silence;
    /** The open calls other than reads and writes. */
    private final Set<CompletableFuture<?>> others = new HashSet<>();
    /** With the lock, no task is queued behind the closing one. */
    @GuardedBy("this")
    private boolean closed;

    public Engine(Settings settings) {
        this.settings = settings;
        network = new Network(settings, this::mapChanged);
        room = new Room(settings.maxPendingBytes());
        writes = new Writes(network, settings, room);
        reads = new Reads(network);
        silence = new Silence(network);
        network.loop.every(TICK_MILLIS, this::tick);
    }

    public CompletableFuture<ClusterInfo> cluster() {
        long deadline = deadline();
        return other(Operation.CONTROL, future -> network.calls.call(ClusterGrpc.getGetTopologyMethod(),
                GetTopologyRequest.getDefaultInstance(), deadline, network.router::learn, (topology, failure) -> {
                    if (failure == null) {
                        ShardMap map = network.router.map();
                        future.complete(new ClusterInfo(map.cluster, map.incarnation, map.keyGroups()));
                    } else {
                        future.completeExceptionally(failure.with(Outcome.NOT_APPLIED).exception());
                    }
                }));
    }

    public CompletableFuture<Integer> clusterVersion() {
        return call(ClusterGrpc.getGetTopologyMethod(), GetTopologyRequest.getDefaultInstance(), Topology::getRevision)
                .thenApply(Topology::getClusterVersion);
    }

    public CompletableFuture<Declaration> declare(Declaration declaration) {
        return call(ClusterGrpc.getDeclareStateMethod(), DeclareStateRequest.newBuilder().setDeclaration(declaration).build(),
                DeclareStateResponse::getRevision).thenApply(DeclareStateResponse::getDeclaration);
    }

    public CompletableFuture<List<Declaration>> states(String keyspace) {
        return call(ClusterGrpc.getListStatesMethod(), ListStatesRequest.newBuilder().setKeyspace(keyspace).setBranched(true).build(),
                ListStatesResponse::getRevision).thenApply(ListStatesResponse::getDeclarationsList);
    }

    public CompletableFuture<Void> write(List<Op> ops, List<Check> checks, boolean atomic) {
        WriteCall call = new WriteCall(ops, checks, atomic, writes.era(), deadline());
        network.metrics.follow(Operation.WRITE, call.future);
        room.take(call.bytes);
        boolean empty = ops.isEmpty() && checks.isEmpty();
        boolean taken = submit(call.future, empty ? () -> call.future.complete(null) : () -> writes.write(call));
        if (empty || !taken) {
            room.give(call.bytes);
        } else if (settings.waitsForQuotas()) {
            call.future.whenComplete((nothing, failure) -> {
                if (call.future.isCancelled()) {
                    submit(call.future, () -> writes.cancelled(call));
                }
            });
        }
        return call.future;
    }

    public CompletableFuture<Answer> read(Query query, int hash) {
        return read(query, hash, false);
    }

    /** With own, the answer may lack the writes of other clients. */
    public CompletableFuture<Answer> read(Query query, int hash, boolean own) {
        Read read = new Read(query, hash, own, writes.era(), deadline());
        network.metrics.follow(Operation.READ, read.future);
        submit(read.future, () -> reads.read(read));
        return read.future;
    }

    /** Scans the key group of a key's hash code, or all shards. */
    public CompletableFuture<List<ScanItem>> scan(ScanRequest request, OptionalInt hash) {
        Era era = writes.era();
        long deadline = deadline();
        return other(Operation.SCAN, future -> new Scan(network, request, hash, era, deadline, future).start());
    }

    public CompletableFuture<Void> room() {
        return room.await();
    }

    public long pendingBytes() {
        return room.held();
    }

    public void close() {
        synchronized (this) {
            if (!closed) {
                closed = true;
                network.loop.execute(this::shutDown);
            }
        }
        if (!network.loop.isCurrent()) {
            try {
                network.loop.awaitStop(CLOSE_MILLIS);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt(); // the loop finishes by itself
            }
        }
    }

    private <Q, A> CompletableFuture<A> call(MethodDescriptor<Q, A> method, Q request, ToLongFunction<A> revision) {
        long deadline = deadline();
        return other(Operation.CONTROL, future -> network.call(method, request, deadline, (answer, failure) -> {
            if (failure == null) {
                network.router.sawRevision(revision.applyAsLong(answer));
                future.complete(answer);
            } else {
                future.completeExceptionally(failure.exception());
            }
        }));
    }

    private <T> CompletableFuture<T> other(Operation operation, Consumer<CompletableFuture<T>> start) {
        CompletableFuture<T> future = new CompletableFuture<>();
        network.metrics.follow(operation, future);
        submit(future, () -> {
            others.add(future);
            start.accept(future);
        });
        return future;
    }

    private synchronized boolean submit(CompletableFuture<?> future, Runnable task) {
        if (closed) {
            future.completeExceptionally(Failure.CLOSED.exception());
        } else {
            network.loop.execute(task);
        }
        return !closed;
    }

    private long deadline() {
        return Loop.now() + settings.timeoutMillis();
    }

    private void mapChanged() {
        writes.mapChanged(network.router.map());
        reads.mapChanged(network.router.map());
    }

    private void tick() {
        long now = Loop.now();
        network.tick(now);
        writes.tick(now);
        reads.tick(now);
        others.removeIf(CompletableFuture::isDone);
        silence.tick(now, !others.isEmpty() || writes.busy() || reads.busy() || network.router.hasWaiters());
    }

    private void shutDown() {
        writes.close(() -> {
            network.connections.close();
            stopWhenQuiet(Loop.now() + 500);
        });
        reads.close();
        network.router.close();
        network.ways.close();
        others.forEach(future -> future.completeExceptionally(Failure.CLOSED.with(Outcome.UNKNOWN).exception()));
    }

    /** gRPC's last callbacks free its buffers. */
    private void stopWhenQuiet(long deadline) {
        if (network.connections.terminated() || Loop.now() >= deadline) {
            network.loop.stop();
        } else {
            network.loop.after(2, () -> stopWhenQuiet(deadline));
        }
    }
}
