package io.keelstate.client;

import io.keelstate.client.internal.Limits;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass.MutationOp;
import keelstate.v1.StateOuterClass.PreconditionKind;
import keelstate.v1.StateOuterClass.QueryKind;

/** One value per key and namespace. */
public final class ValueState<K, V> extends KeyedState<K> {
    private final Codec<V> values;

    ValueState(Keyspace<K> keyspace, int id, @Nullable byte[] namespace, Codec<V> values) {
        super(keyspace, id, namespace);
        this.values = values;
    }

    /** Returns this state in another namespace. Null is the void one. */
    @Override
    public ValueState<K, V> in(@Nullable byte[] name) {
        return new ValueState<>(keyspace, id, name, values);
    }

    /** The result is null if there is no value. */
    public CompletableFuture<V> get(K key) {
        return load(key).thenApply(Item::value);
    }

    /** Reads the value together with its version, for {@link #ifVersion}. */
    public CompletableFuture<Item<V>> load(K key) {
        return ask(key, cell -> cell.query(QueryKind.QUERY_KIND_GET)).thenApply(answer -> item(values, answer));
    }

    /** Stores a value, which must not be null. {@link #clear} removes it. */
    public CompletableFuture<Void> set(K key, V value) {
        return write(() -> setOp(key, value));
    }

    /** Returns {@link #set} as a mutation for a batch; nothing is sent. */
    public Mutation setOp(K key, V value) {
        Cell cell = cell(key);
        return cell.mutation(cell.change(MutationOp.MUTATION_OP_VALUE_PUT)
                .setValue(Values.encode("value", values, value, Limits.VALUE_BYTES)));
    }

    /** Holds if the value has the same bytes as this one. */
    public Precondition ifEqual(K key, V value) {
        Cell cell = cell(key);
        return cell.precondition(cell.condition(PreconditionKind.PRECONDITION_KIND_EQUAL)
                .setValue(Values.encode("value", values, value, Limits.VALUE_BYTES)));
    }

    /** Holds if the key still has the version that {@link #load} gave. */
    public Precondition ifVersion(K key, long version) {
        return hasVersion(key, version);
    }
}
