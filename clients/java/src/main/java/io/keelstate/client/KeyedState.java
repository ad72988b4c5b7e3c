package io.keelstate.client;

import io.keelstate.client.internal.Limits;
import java.util.List;
import java.util.OptionalInt;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass;
import keelstate.v1.StateOuterClass.Answer;
import keelstate.v1.StateOuterClass.MapEntry;
import keelstate.v1.StateOuterClass.MutationOp;
import keelstate.v1.StateOuterClass.Namespace;
import keelstate.v1.StateOuterClass.NamespaceRef;
import keelstate.v1.StateOuterClass.PreconditionKind;
import keelstate.v1.StateOuterClass.Query;
import keelstate.v1.StateOuterClass.QueryKind;
import keelstate.v1.StateOuterClass.ScanItem;

/**
 * A state in one namespace, at first the void one. It is immutable.
 *
 * <p>Each write has two forms. {@code clear} writes at once, as {@link KeelClient#write} does, and {@code clearOp}
 * returns the {@link Mutation} for a batch. Where a namespace is an argument, null is the void one, which differs
 * from the empty one.
 */
public abstract sealed class KeyedState<K> permits ValueState, ListState, MapState, FoldState {
    /** A list or map that exceeds this is read by a scan. */
    private static final int FIRST_PAGE_BYTES = 64 << 10;

    final Keyspace<K> keyspace;
    final int id;
    @Nullable
    private final Namespace namespace;

    KeyedState(Keyspace<K> keyspace, int id, @Nullable byte[] namespace) {
        this.keyspace = keyspace;
        this.id = id;
        this.namespace = Cell.namespace(namespace);
    }

    /** Returns this state in another namespace. */
    public abstract KeyedState<K> in(@Nullable byte[] name);

    /** Tells whether the key has nothing in this namespace, without fetching its contents. */
    public CompletableFuture<Boolean> isEmpty(K key) {
        return ask(key, cell -> cell.query(QueryKind.QUERY_KIND_IS_EMPTY)).thenApply(answer -> !answer.getFound());
    }

    /** Removes all that the key has in this namespace. It succeeds if there is nothing. */
    public CompletableFuture<Void> clear(K key) {
        return write(() -> clearOp(key));
    }

    /** Returns {@link #clear} as a mutation for a batch; nothing is sent. */
    public Mutation clearOp(K key) {
        Cell cell = cell(key);
        return cell.mutation(cell.change(MutationOp.MUTATION_OP_CLEAR));
    }

    /** Holds if the key has nothing in this namespace. */
    public Precondition ifAbsent(K key) {
        Cell cell = cell(key);
        return cell.precondition(cell.condition(PreconditionKind.PRECONDITION_KIND_ABSENT));
    }

    /** Holds if the key has anything in this namespace. */
    public Precondition ifPresent(K key) {
        Cell cell = cell(key);
        return cell.precondition(cell.condition(PreconditionKind.PRECONDITION_KIND_PRESENT));
    }

    final Cell cell(K key) {
        return keyspace.cell(id, key, namespace);
    }

    final CompletableFuture<Void> write(Supplier<Mutation> mutation) {
        return Values.deferring(() -> keyspace.engine.write(mutation.get().ops, List.of(), false));
    }

    final CompletableFuture<Answer> ask(K key, Function<Cell, Query.Builder> query) {
        return Values.deferring(() -> {
            Cell cell = cell(key);
            return keyspace.engine.read(query.apply(cell).build(), cell.hash());
        });
    }

    /** Reads a whole list or map from one instant. */
    final <T> CompletableFuture<List<T>> readAll(K key, Function<Answer, List<T>> fromPage, Function<MapEntry, T> fromScan) {
        return Values.deferring(() -> {
            Cell cell = cell(key);
            Query first = cell.query(QueryKind.QUERY_KIND_PAGE).setLimit(Limits.PAGE_ITEMS).setPageBytes(FIRST_PAGE_BYTES).build();
            return keyspace.engine.read(first, cell.hash()).thenCompose(page -> {
                if (page.getNext().isEmpty()) {
                    return CompletableFuture.completedFuture(fromPage.apply(page));
                }
                return keyspace.engine.scan(cell.scan(), OptionalInt.of(cell.hash()))
                        .thenApply(items -> items.stream().map(ScanItem::getEntry).map(fromScan).toList());
            });
        });
    }

    final <E> Mutation withElements(K key, MutationOp op, Codec<E> codec, List<E> elements) {
        Cell cell = cell(key);
        StateOuterClass.Mutation.Builder change = cell.change(op);
        for (E element : Limits.present("elements", elements)) {
            change.addElements(Values.encode("elements", codec, element, Limits.VALUE_BYTES));
        }
        return cell.mutation(change);
    }

    final Mutation merge(K key, List<byte[]> sources) {
        Cell cell = cell(key);
        StateOuterClass.Mutation.Builder change = cell.change(MutationOp.MUTATION_OP_MERGE_NAMESPACES);
        for (byte[] source : Limits.present("sources", sources)) {
            NamespaceRef.Builder ref = NamespaceRef.newBuilder();
            change.addSources(source == null ? ref : ref.setNamespace(Cell.namespace(source)));
        }
        return cell.mutation(change);
    }

    final Precondition hasVersion(K key, long version) {
        Cell cell = cell(key);
        return cell.precondition(cell.condition(PreconditionKind.PRECONDITION_KIND_VERSION).setVersion(version));
    }

    static <V> Item<V> item(Codec<V> codec, Answer answer) {
        V value = answer.getFound() && !answer.getNull() ? Values.decode(codec, answer.getValue()) : null;
        return new Item<>(answer.getFound(), value, answer.getVersion());
    }
}
