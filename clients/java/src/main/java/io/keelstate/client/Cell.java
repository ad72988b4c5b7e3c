package io.keelstate.client;

import com.google.protobuf.ByteString;
import io.keelstate.client.internal.Check;
import io.keelstate.client.internal.Limits;
import io.keelstate.client.internal.Op;
import java.util.List;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass;
import keelstate.v1.StateOuterClass.MutationOp;
import keelstate.v1.StateOuterClass.Namespace;
import keelstate.v1.StateOuterClass.PreconditionKind;
import keelstate.v1.StateOuterClass.Query;
import keelstate.v1.StateOuterClass.QueryKind;
import keelstate.v1.StateOuterClass.ScanRequest;

/** One key and namespace of a state. The void namespace is null. */
record Cell(int state, ByteString key, int hash, @Nullable Namespace namespace) {
    @Nullable
    static Namespace namespace(@Nullable byte[] name) {
        if (name == null) {
            return null;
        }
        Limits.check("namespace", name.length, Limits.KEY_BYTES);
        return Namespace.newBuilder().setValue(ByteString.copyFrom(name)).build();
    }

    StateOuterClass.Mutation.Builder change(MutationOp op) {
        StateOuterClass.Mutation.Builder wire = StateOuterClass.Mutation.newBuilder().setState(state).setOp(op).setKey(key);
        return namespace == null ? wire : wire.setNamespace(namespace);
    }

    Op op(StateOuterClass.Mutation.Builder change) {
        return new Op(change.build(), hash);
    }

    Mutation mutation(StateOuterClass.Mutation.Builder change) {
        return new Mutation(List.of(op(change)));
    }

    StateOuterClass.Precondition.Builder condition(PreconditionKind kind) {
        StateOuterClass.Precondition.Builder wire = StateOuterClass.Precondition.newBuilder().setState(state).setKind(kind).setKey(key);
        return namespace == null ? wire : wire.setNamespace(namespace);
    }

    Precondition precondition(StateOuterClass.Precondition.Builder condition) {
        return new Precondition(new Check(condition.build(), hash));
    }

    Query.Builder query(QueryKind kind) {
        Query.Builder wire = Query.newBuilder().setState(state).setKind(kind).setKey(key);
        return namespace == null ? wire : wire.setNamespace(namespace);
    }

    ScanRequest scan() {
        ScanRequest.Builder wire = ScanRequest.newBuilder().setState(state).setFilterKey(true).setKey(key).setFilterNamespace(true);
        return (namespace == null ? wire : wire.setNamespace(namespace)).build();
    }
}
