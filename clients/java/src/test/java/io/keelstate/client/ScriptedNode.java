package io.keelstate.client;

import com.google.protobuf.Any;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Function;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass;
import keelstate.v1.ClusterOuterClass.DeclareStateRequest;
import keelstate.v1.ClusterOuterClass.DeclareStateResponse;
import keelstate.v1.ClusterOuterClass.GetTopologyRequest;
import keelstate.v1.ClusterOuterClass.OpenSessionRequest;
import keelstate.v1.ClusterOuterClass.Session;
import keelstate.v1.ClusterOuterClass.Topology;
import keelstate.v1.Common;
import keelstate.v1.Common.ErrorDetail;
import keelstate.v1.StateGrpc;
import keelstate.v1.StateOuterClass.ReadBatch;
import keelstate.v1.StateOuterClass.ReadRequest;
import keelstate.v1.StateOuterClass.ReadResult;
import keelstate.v1.StateOuterClass.ReadResults;
import keelstate.v1.StateOuterClass.WriteBatch;
import keelstate.v1.StateOuterClass.WriteRequest;
import keelstate.v1.StateOuterClass.WriteResult;
import keelstate.v1.StateOuterClass.WriteResults;

/** A node whose writes and reads the test answers, for sequences that a real one shows only by chance. */
final class ScriptedNode implements ClusterGrpc.AsyncService, StateGrpc.AsyncService, AutoCloseable {
    volatile boolean knowsBranches;

    private final Server server;
    private final BlockingQueue<WriteRequest> requests = new LinkedBlockingQueue<>();
    private final BlockingQueue<ReadRequest> reads = new LinkedBlockingQueue<>();
    private volatile StreamObserver<WriteResults> results;
    private volatile StreamObserver<ReadResults> readResults;
    private volatile Topology topology;

    /** It starts with two shards of 64 key groups. */
    ScriptedNode() throws IOException {
        server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
                .addService(ClusterGrpc.bindService(this)).addService(StateGrpc.bindService(this)).build().start();
        topology = topology(1, 2);
    }

    String address() {
        return "127.0.0.1:" + server.getPort();
    }

    WriteRequest take() throws InterruptedException {
        return requests.take();
    }

    void accept(WriteRequest request, Common.Token token) {
        answer(WriteResult.newBuilder().setTag(request.getTag()).setToken(token));
    }

    int unansweredReads() {
        return reads.size();
    }

    /** Answers the next read with empty pages, and returns it. */
    ReadRequest answerRead(Common.Token token) throws InterruptedException {
        ReadRequest request = reads.take();
        ReadResult.Builder result = ReadResult.newBuilder().setTag(request.getTag()).setToken(token);
        request.getQueriesList().forEach(query -> result.addAnswersBuilder());
        readResults.onNext(ReadResults.newBuilder().addResults(result).build());
        return request;
    }

    void refuse(WriteRequest request, String reason) {
        answer(WriteResult.newBuilder().setTag(request.getTag()).setError(refusal(reason)));
    }

    @Override
    public void getTopology(GetTopologyRequest request, StreamObserver<Topology> out) {
        reply(out, topology);
    }

    @Override
    public void watchTopology(GetTopologyRequest request, StreamObserver<Topology> out) {
        out.onNext(topology);
    }

    @Override
    public void openSession(OpenSessionRequest request, StreamObserver<Session> out) {
        reply(out, Session.newBuilder().setId(1).setLeaseMs(3_600_000).build());
    }

    @Override
    public void declareState(DeclareStateRequest request, StreamObserver<DeclareStateResponse> out) {
        if (!knowsBranches && request.getDeclaration().getKind() == Common.StateKind.STATE_KIND_BRANCHED) {
            out.onError(StatusProto.toStatusException(com.google.rpc.Status.newBuilder().setCode(Status.Code.INVALID_ARGUMENT.value())
                    .addDetails(Any.pack(refusal("invalid_argument").setField("declaration.kind").build())).build()));
        } else {
            reply(out, DeclareStateResponse.newBuilder().setDeclaration(request.getDeclaration()).build());
        }
    }

    @Override
    public StreamObserver<WriteBatch> writeStream(StreamObserver<WriteResults> out) {
        results = out;
        return queueing(requests, WriteBatch::getRequestsList, out);
    }

    @Override
    public StreamObserver<ReadBatch> readStream(StreamObserver<ReadResults> out) {
        readResults = out;
        return queueing(reads, ReadBatch::getRequestsList, out);
    }

    private static <B, Q> StreamObserver<B> queueing(BlockingQueue<Q> queue, Function<B, List<Q>> requestsOf, StreamObserver<?> out) {
        return new StreamObserver<>() {
            @Override
            public void onNext(B batch) {
                queue.addAll(requestsOf.apply(batch));
            }

            @Override
            public void onError(Throwable cancelled) {
                queue.clear();
            }

            @Override
            public void onCompleted() {
                out.onCompleted();
            }
        };
    }

    @Override
    public void close() {
        server.shutdownNow();
    }

    private void answer(WriteResult.Builder result) {
        results.onNext(WriteResults.newBuilder().addResults(result).build());
    }

    private Topology topology(long revision, int shards) {
        Topology.Builder out = Topology.newBuilder().setClusterId("scripted").setRevision(revision).setKeyGroups(128)
                .addNodes(ClusterOuterClass.Node.newBuilder().setId("n1").setGrpcAddress(address()));
        for (int i = 0; i < shards; i++) {
            out.addShardsBuilder().setId(i + 1).setEpoch(revision).addReplicas(ClusterOuterClass.Replica.newBuilder().setNode("n1"))
                    .setRange(Common.Range.newBuilder().setLo(128 / shards * i).setHi(128 / shards * (i + 1)));
        }
        return out.build();
    }

    private static ErrorDetail.Builder refusal(String reason) {
        return ErrorDetail.newBuilder().setReason(reason).setOutcome(Common.Outcome.OUTCOME_NOT_APPLIED);
    }

    private static <T> void reply(StreamObserver<T> out, T answer) {
        out.onNext(answer);
        out.onCompleted();
    }
}
