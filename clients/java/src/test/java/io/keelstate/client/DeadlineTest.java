package io.keelstate.client;

import static io.keelstate.client.Support.fails;

import com.google.protobuf.Any;
import com.google.rpc.Code;
import com.google.rpc.Status;
import io.grpc.Server;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.List;
import keelstate.v1.ClusterGrpc;
import keelstate.v1.ClusterOuterClass.DeclareStateRequest;
import keelstate.v1.ClusterOuterClass.DeclareStateResponse;
import keelstate.v1.ClusterOuterClass.GetTopologyRequest;
import keelstate.v1.ClusterOuterClass.Topology;
import keelstate.v1.Common.ErrorDetail;
import keelstate.v1.StateGrpc;
import keelstate.v1.StateOuterClass.ScanPage;
import keelstate.v1.StateOuterClass.ScanRequest;
import org.junit.jupiter.api.Test;

class DeadlineTest {
    /** Hangs after the first page of one partition, and asks other scans to come back in a day. */
    private static final class Hanging implements ClusterGrpc.AsyncService, StateGrpc.AsyncService {
        private volatile String address = "";

        @Override
        public void getTopology(GetTopologyRequest request, StreamObserver<Topology> out) {
            Topology.Builder topology = Topology.newBuilder().setClusterId("hanging").setKeyGroups(1);
            topology.addNodesBuilder().setId("n1").setGrpcAddress(address);
            topology.addShardsBuilder().setId(1).getRangeBuilder().setHi(1);
            topology.getShardsBuilder(0).addReplicasBuilder().setNode("n1");
            out.onNext(topology.build());
            out.onCompleted();
        }

        @Override
        public void declareState(DeclareStateRequest request, StreamObserver<DeclareStateResponse> out) {
            out.onNext(DeclareStateResponse.getDefaultInstance());
            out.onCompleted();
        }

        @Override
        public void scan(ScanRequest request, StreamObserver<ScanPage> out) {
            if (request.getFilterNamespace()) {
                out.onNext(ScanPage.getDefaultInstance());
                return;
            }
            Any later = Any.pack(ErrorDetail.newBuilder().setReason("overloaded").setRetryable(true)
                    .setRetryAfterMs(86_400_000).build());
            out.onError(StatusProto.toStatusException(
                    Status.newBuilder().setCode(Code.UNAVAILABLE_VALUE).addDetails(later).build()));
        }
    }

    @Test
    void aScanEndsWhenItsNodeHangsOrAsksForALongPause() throws IOException {
        Hanging node = new Hanging();
        Server server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
                .addService(ClusterGrpc.bindService(node)).addService(StateGrpc.bindService(node)).build().start();
        node.address = "127.0.0.1:" + server.getPort();
        try (KeelClient client = Support.builder(List.of(node.address)).timeout(Duration.ofMillis(300)).build()) {
            BranchedState<String> state = null;
            while (state == null) {
                state = client.keyspace("any", Codecs.STRING).declareBranched("b").exceptionally(slow -> null).join();
            }
            fails("deadline", node.address, state.holders());
            fails("deadline", node.address, state.holders("k", null));
        } finally {
            server.shutdownNow();
        }
    }
}
