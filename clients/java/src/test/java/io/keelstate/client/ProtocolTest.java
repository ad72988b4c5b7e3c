package io.keelstate.client;

import static io.keelstate.client.Support.fails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import keelstate.v1.Common.Token;
import keelstate.v1.StateOuterClass.ReadRequest;
import keelstate.v1.StateOuterClass.WriteRequest;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Requests that only this client makes, and what the protocol suite cannot see. */
class ProtocolTest {
    private static final int LOW = KeyGroups.int32KeyPerGroup(128)[0];
    private static final int HIGH = KeyGroups.int32KeyPerGroup(128)[127];

    private ScriptedNode node;
    private KeelClient client;
    private ListState<Integer, Integer> list;

    @BeforeEach
    void start() throws IOException {
        node = new ScriptedNode();
        client = Support.builder(List.of(node.address())).build();
        list = client.keyspace("any", Codecs.INT32).declareList("list", Codecs.INT32).join();
    }

    @AfterEach
    void stop() {
        client.close();
        node.close();
    }

    private WriteRequest expect(long shard, long number, long previous, long floor) throws InterruptedException {
        WriteRequest request = node.take();
        assertEquals(List.of(shard, number, previous, floor),
                List.of(request.getShard(), request.getSequence(), request.getPrevious(), request.getFloor()));
        return request;
    }

    private static Token at(long shard, long sequence) {
        return Token.newBuilder().setShard(shard).setSequence(sequence).build();
    }

    /** Returns the token that the read's request asks for, or null if it is linearizable. */
    private Token read(Contents contents, Token answer) throws InterruptedException {
        CompletableFuture<Page> page = contents.page(null, null, 1, 1, false);
        ReadRequest request = node.answerRead(answer);
        page.join();
        return request.hasReplica() ? request.getReplica().getAtLeast() : null;
    }

    @Test
    void aReadOfAnOwnBranchAsksForTheNewestTokenOfItsShard() throws InterruptedException {
        node.knowsBranches = true;
        BranchedState<Integer> state = client.keyspace("any", Codecs.INT32).declareBranched("branched").join();
        Partition low = state.partition(LOW, null);
        Partition high = state.partition(HIGH, null);
        assertNull(read(low.ownBranch("b"), at(1, 5)));
        assertEquals(at(1, 5), read(low.ownBranch("b"), at(1, 5)));

        CompletableFuture<Page> overtaken = low.ownBranch("b").page(null, null, 1, 1, false);
        CompletableFuture<Void> write = client.write(List.of(low.close("other")));
        node.accept(node.take(), at(1, 9));
        write.join();
        node.answerRead(at(1, 6));
        overtaken.join();
        assertEquals(at(1, 9), read(low.ownBranch("b"), at(1, 9)));

        assertNull(read(low.branch("b"), at(1, 9)));
        assertNull(read(low.mark("m"), at(1, 9)));
        assertNull(read(high.ownBranch("b"), at(2, 3).toBuilder().setIncarnation(7).build()));
        assertNull(read(high.ownBranch("b"), at(2, 3)), "a token of another incarnation would be refused");
    }

    @Test
    void readsOfAFarNodeDoNotWaitForEarlierAnswers() throws InterruptedException {
        node.knowsBranches = true;
        Contents mark = client.keyspace("any", Codecs.INT32).declareBranched("branched").join().partition(LOW, null)
                .mark("m");
        CompletableFuture<Page> first = mark.page(null, null, 1, 1, false);
        Support.await("the first read", () -> node.unansweredReads() == 1);
        long arrived = System.nanoTime();
        Support.await("a round trip", () -> System.nanoTime() - arrived > 20_000_000);
        node.answerRead(at(1, 1));
        first.join();

        for (int i = 1; i <= 5; i++) {
            int sent = i;
            CompletableFuture<Page> page = mark.page(null, null, 1, 1, false);
            Support.await("read " + i, () -> node.unansweredReads() >= sent || page.isDone());
        }
        assertEquals(5, node.unansweredReads());
    }

    @Test
    void theEndOfASessionLeavesOnlyUnansweredWritesInDoubt() throws InterruptedException {
        CompletableFuture<Void> unanswered = list.add(LOW, 0);
        CompletableFuture<Void> refused = list.add(HIGH, 0);
        expect(1, 1, 0, 1);
        node.refuse(expect(2, 2, 0, 2), "session_ended");
        assertEquals(Outcome.UNKNOWN, fails("session_ended", "new session", unanswered).outcome());
        assertEquals(Outcome.NOT_APPLIED, fails("session_ended", "new session", refused).outcome());

        CompletableFuture<Void> later = list.add(LOW, 0);
        expect(1, 1, 0, 1);
        client.close();
        assertEquals(Outcome.UNKNOWN, fails("closed", "", later).outcome());
        assertEquals(0, client.pendingBytes());
    }

    @Test
    void anOlderNodeGetsTheUpgradeRemedy() {
        KeelException e = fails("precondition_failed", "keelctl cluster upgrade finalize",
                client.keyspace("any", Codecs.INT32).declareBranched("branched"));
        assertEquals("cluster_version", e.field());
    }
}
