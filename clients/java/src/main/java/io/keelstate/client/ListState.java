package io.keelstate.client;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass.MutationOp;

/** A list per key and namespace. It has no null elements. */
public final class ListState<K, V> extends KeyedState<K> {
    private final Codec<V> values;

    ListState(Keyspace<K> keyspace, int id, @Nullable byte[] namespace, Codec<V> values) {
        super(keyspace, id, namespace);
        this.values = values;
    }

    /** Returns this state in another namespace. Null is the void one. */
    @Override
    public ListState<K, V> in(@Nullable byte[] name) {
        return new ListState<>(keyspace, id, name, values);
    }

    /** Returns all elements, from one instant. An absent list is empty. */
    public CompletableFuture<List<V>> get(K key) {
        return readAll(key, page -> page.getElementsList().stream().map(element -> Values.decode(values, element)).toList(),
                entry -> Values.decode(values, entry.getValue()));
    }

    /** Appends an element, without reading the list. */
    public CompletableFuture<Void> add(K key, V element) {
        return write(() -> addOp(key, element));
    }

    /** Returns {@link #add} as a mutation for a batch; nothing is sent. */
    public Mutation addOp(K key, V element) {
        return addAllOp(key, Collections.singletonList(element));
    }

    /** Appends the elements in order and in one step. */
    public CompletableFuture<Void> addAll(K key, List<V> elements) {
        return write(() -> addAllOp(key, elements));
    }

    /** Returns {@link #addAll} as a mutation for a batch; nothing is sent. */
    public Mutation addAllOp(K key, List<V> elements) {
        return withElements(key, MutationOp.MUTATION_OP_LIST_ADD, values, elements);
    }

    /** Replaces the list. */
    public CompletableFuture<Void> update(K key, List<V> elements) {
        return write(() -> updateOp(key, elements));
    }

    /** Returns {@link #update} as a mutation for a batch; nothing is sent. */
    public Mutation updateOp(K key, List<V> elements) {
        return withElements(key, MutationOp.MUTATION_OP_LIST_UPDATE, values, elements);
    }

    /** Appends the lists of other namespaces, left to right, and removes them. */
    public CompletableFuture<Void> mergeNamespaces(K key, List<byte[]> sources) {
        return write(() -> merge(key, sources));
    }

    /** Returns {@link #mergeNamespaces} as a mutation for a batch; nothing is sent. */
    public Mutation mergeNamespacesOp(K key, List<byte[]> sources) {
        return merge(key, sources);
    }
}
