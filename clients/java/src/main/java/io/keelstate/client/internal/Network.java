package io.keelstate.client.internal;

import io.grpc.MethodDescriptor;
import java.util.HashMap;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.stream.Stream;
import keelstate.v1.Common.Token;
import keelstate.v1.StateGrpc;
import keelstate.v1.StateOuterClass.ReadBatch;
import keelstate.v1.StateOuterClass.ReadRequest;
import keelstate.v1.StateOuterClass.ReadResult;
import keelstate.v1.StateOuterClass.ReadResults;
import keelstate.v1.StateOuterClass.WriteBatch;
import keelstate.v1.StateOuterClass.WriteRequest;
import keelstate.v1.StateOuterClass.WriteResult;
import keelstate.v1.StateOuterClass.WriteResults;

/** The ways to the nodes, which reads and writes share. */
final class Network {
    private static final Pipe.Wire<WriteRequest, WriteResult, WriteBatch, WriteResults> WRITES = new Pipe.Wire<>(
            StateGrpc.getWriteStreamMethod(), requests -> WriteBatch.newBuilder().addAllRequests(requests).build(),
            WriteResults::getResultsList, WriteResult::getTag);
    private static final Pipe.Wire<ReadRequest, ReadResult, ReadBatch, ReadResults> READS = new Pipe.Wire<>(
            StateGrpc.getReadStreamMethod(), requests -> ReadBatch.newBuilder().addAllRequests(requests).build(),
            ReadResults::getResultsList, ReadResult::getTag);
    private static final long SWEEP_MILLIS = 1000;

    final Loop loop = new Loop();
    final Connections connections;
    final Metrics metrics;
    final Ways ways;
    final Calls calls;
    final Router router;
    final Positions positions = new Positions();
    private final Map<Way, Pipe<WriteRequest, WriteResult, WriteBatch, WriteResults>> writePipes = new HashMap<>();
    private final Map<Way, Pipe<ReadRequest, ReadResult, ReadBatch, ReadResults>> readPipes = new HashMap<>();
    private long sweptAt;

    Network(Settings settings, Runnable mapChanged) {
        connections = new Connections(loop, settings.tls() == null ? null : new Certificates(settings.tls()));
        metrics = new Metrics(settings.metrics());
        ways = new Ways(loop, connections, settings.endpoints(), metrics);
        calls = new Calls(loop, connections, ways, metrics);
        router = new Router(loop, connections, calls, ways, settings.timeoutMillis(), mapChanged);
    }

    void tick(long now) {
        router.tick(now);
        ways.tick(now);
        if (now - sweptAt >= SWEEP_MILLIS) {
            sweptAt = now;
            Stream.of(writePipes, readPipes).forEach(pipes -> pipes.entrySet()
                    .removeIf(pipe -> !ways.all().contains(pipe.getKey()) && pipe.getValue().closeIfIdle()));
            connections.sweep(now, ways.all());
        }
    }

    /** Calls any node once the cluster is known, so that the call carries its id. */
    <Q, A> void call(MethodDescriptor<Q, A> method, Q request, long deadline, BiConsumer<A, Failure> done) {
        router.ready(deadline, failure -> {
            if (failure == null) {
                calls.call(method, request, deadline, done);
            } else {
                done.accept(null, failure);
            }
        });
    }

    /** Notes the token of an answer. */
    void saw(Token token) {
        router.sawBarrier(token.getBarrier());
        positions.saw(token);
    }

    Pipe.Ticket write(Way way, int bytes, WriteRequest.Builder request, BiConsumer<WriteResult, Failure> done) {
        return writePipes.computeIfAbsent(way, key -> new Pipe<>(loop, connections, way, WRITES))
                .send(bytes, tag -> request.setTag(tag).build(), done);
    }

    Pipe.Ticket read(Way way, int bytes, ReadRequest.Builder request, BiConsumer<ReadResult, Failure> done) {
        return readPipes.computeIfAbsent(way, key -> new Pipe<>(loop, connections, way, READS))
                .send(bytes, tag -> request.setTag(tag).build(), done);
    }
}
