package io.keelstate.client.internal;

import io.grpc.MethodDescriptor;
import java.util.HashMap;
import java.util.Map;
import java.util.function.BiConsumer;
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

    final Loop loop = new Loop();
    final Connections connections;
    final Calls calls;
    final Router router;
    final Positions positions = new Positions();
    private final Map<String, Pipe<WriteRequest, WriteResult, WriteBatch, WriteResults>> writePipes = new HashMap<>();
    private final Map<String, Pipe<ReadRequest, ReadResult, ReadBatch, ReadResults>> readPipes = new HashMap<>();

    Network(Settings settings, Runnable mapChanged) {
        connections = new Connections(loop, settings.tls() == null ? null : new Certificates(settings.tls()));
        calls = new Calls(loop, connections, settings.endpoints());
        router = new Router(loop, connections, calls, settings.endpoints(), settings.timeoutMillis(), mapChanged);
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

    Pipe.Ticket write(String address, int bytes, WriteRequest.Builder request, BiConsumer<WriteResult, Failure> done) {
        return writePipes.computeIfAbsent(address, key -> new Pipe<>(loop, connections, address, WRITES))
                .send(bytes, tag -> request.setTag(tag).build(), done);
    }

    Pipe.Ticket read(String address, int bytes, ReadRequest.Builder request, BiConsumer<ReadResult, Failure> done) {
        return readPipes.computeIfAbsent(address, key -> new Pipe<>(loop, connections, address, READS))
                .send(bytes, tag -> request.setTag(tag).build(), done);
    }
}
