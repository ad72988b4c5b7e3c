package io.keelstate.client;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass.MutationOp;
import keelstate.v1.StateOuterClass.QueryKind;

/** A reducing or aggregating state. The cluster folds elements I into a result O; see docs/functions.md. */
public final class FoldState<K, I, O> extends KeyedState<K> {
    private final Codec<I> inputs;
    private final Codec<O> results;

    FoldState(Keyspace<K> keyspace, int id, @Nullable byte[] namespace, Codec<I> inputs, Codec<O> results) {
        super(keyspace, id, namespace);
        this.inputs = inputs;
        this.results = results;
    }

    /** Returns this state in another namespace. Null is the void one. */
    @Override
    public FoldState<K, I, O> in(@Nullable byte[] name) {
        return new FoldState<>(keyspace, id, name, inputs, results);
    }

    /** The result is null if nothing was added. One that does not fit its type fails with {@code out_of_range}. */
    public CompletableFuture<O> get(K key) {
        return load(key).thenApply(Item::value);
    }

    /** Reads the result together with its version, for {@link #ifVersion}. */
    public CompletableFuture<Item<O>> load(K key) {
        return ask(key, cell -> cell.query(QueryKind.QUERY_KIND_GET)).thenApply(answer -> item(results, answer));
    }

    /** Folds an element into the key's result, without reading that. */
    public CompletableFuture<Void> add(K key, I element) {
        return write(() -> addOp(key, element));
    }

    /** Returns {@link #add} as a mutation for a batch; nothing is sent. */
    public Mutation addOp(K key, I element) {
        return addAllOp(key, Collections.singletonList(element));
    }

    /** Folds the elements into the key's result, in order and in one step. */
    public CompletableFuture<Void> addAll(K key, List<I> elements) {
        return write(() -> addAllOp(key, elements));
    }

    /** Returns {@link #addAll} as a mutation for a batch; nothing is sent. */
    public Mutation addAllOp(K key, List<I> elements) {
        return withElements(key, MutationOp.MUTATION_OP_ADD, inputs, elements);
    }

    /** Folds other namespaces, left to right, and then this one into this one, and removes the others. */
    public CompletableFuture<Void> mergeNamespaces(K key, List<byte[]> sources) {
        return write(() -> merge(key, sources));
    }

    /** Returns {@link #mergeNamespaces} as a mutation for a batch; nothing is sent. */
    public Mutation mergeNamespacesOp(K key, List<byte[]> sources) {
        return merge(key, sources);
    }

    /** Holds if the key still has the version that {@link #load} gave. */
    public Precondition ifVersion(K key, long version) {
        return hasVersion(key, version);
    }
}
