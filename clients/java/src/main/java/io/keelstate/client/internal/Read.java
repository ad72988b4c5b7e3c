package io.keelstate.client.internal;

import io.keelstate.client.Outcome;
import java.util.concurrent.CompletableFuture;
import keelstate.v1.StateOuterClass.Answer;
import keelstate.v1.StateOuterClass.Query;

/** One query that waits for its answer. */
final class Read {
    /** What the answer to a query without pages counts in a request. */
    private static final int POINT_BYTES = 8 << 10;

    final CompletableFuture<Answer> future = new CompletableFuture<>();
    final Query query;
    final int hash;
    /** Only this client writes what it reads, so it needs no quorum. */
    final boolean own;
    final int bytes;
    final Era era;
    final long deadline;
    /** It gets a request of its own, because another query may have caused its failure. */
    boolean alone;
    int brokenStreams;

    Read(Query query, int hash, boolean own, Era era, long deadline) {
        this.query = query;
        this.hash = hash;
        this.own = own;
        this.era = era;
        this.deadline = deadline;
        bytes = query.getSerializedSize() + 8;
    }

    int answerBytes() {
        return query.getPageBytes() == 0 ? POINT_BYTES : query.getPageBytes();
    }

    void fail(Failure failure) {
        future.completeExceptionally(failure.with(Outcome.NOT_APPLIED).exception());
    }
}
