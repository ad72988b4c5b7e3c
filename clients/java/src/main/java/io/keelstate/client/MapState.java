package io.keelstate.client;

import com.google.protobuf.ByteString;
import io.keelstate.client.internal.Limits;
import java.util.AbstractMap;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import javax.annotation.Nullable;
import keelstate.v1.StateOuterClass;
import keelstate.v1.StateOuterClass.Answer;
import keelstate.v1.StateOuterClass.MapEntry;
import keelstate.v1.StateOuterClass.MutationOp;
import keelstate.v1.StateOuterClass.PreconditionKind;
import keelstate.v1.StateOuterClass.QueryKind;

/** A map from user keys U to values V per key and namespace. A value may be null; such an entry is present. */
public final class MapState<K, U, V> extends KeyedState<K> {
    private final Codec<U> userKeys;
    private final Codec<V> values;

    MapState(Keyspace<K> keyspace, int id, @Nullable byte[] namespace, Codec<U> userKeys, Codec<V> values) {
        super(keyspace, id, namespace);
        this.userKeys = userKeys;
        this.values = values;
    }

    /** Returns this state in another namespace. Null is the void one. */
    @Override
    public MapState<K, U, V> in(@Nullable byte[] name) {
        return new MapState<>(keyspace, id, name, userKeys, values);
    }

    /** The result is null for an absent entry and for a null value. {@link #load} tells them apart. */
    public CompletableFuture<V> get(K key, U userKey) {
        return load(key, userKey).thenApply(Item::value);
    }

    /** Reads an entry together with its version, for {@link #ifEntryVersion}. */
    public CompletableFuture<Item<V>> load(K key, U userKey) {
        return ask(key, cell -> cell.query(QueryKind.QUERY_KIND_GET).setUserKey(encode(userKey))).thenApply(answer -> item(values, answer));
    }

    /** Tells whether the map has the entry, even with a null value. */
    public CompletableFuture<Boolean> contains(K key, U userKey) {
        return ask(key, cell -> cell.query(QueryKind.QUERY_KIND_CONTAINS).setUserKey(encode(userKey))).thenApply(Answer::getFound);
    }

    /** Returns all entries in the order of their user keys, from one instant. */
    public CompletableFuture<List<Map.Entry<U, V>>> entries(K key) {
        return readAll(key, page -> page.getEntriesList().stream().map(this::entry).toList(), this::entry);
    }

    /** Adds or replaces an entry. A null value is stored, and does not remove it. */
    public CompletableFuture<Void> put(K key, U userKey, @Nullable V value) {
        return write(() -> putOp(key, userKey, value));
    }

    /** Returns {@link #put} as a mutation for a batch; nothing is sent. */
    public Mutation putOp(K key, U userKey, @Nullable V value) {
        return putAllOp(key, Collections.singletonMap(userKey, value));
    }

    /** Adds or replaces these entries in one step, and keeps the others. */
    public CompletableFuture<Void> putAll(K key, Map<U, V> entries) {
        return write(() -> putAllOp(key, entries));
    }

    /** Returns {@link #putAll} as a mutation for a batch; nothing is sent. */
    public Mutation putAllOp(K key, Map<U, V> entries) {
        Cell cell = cell(key);
        StateOuterClass.Mutation.Builder change = cell.change(MutationOp.MUTATION_OP_MAP_PUT);
        Limits.present("entries", entries).forEach((userKey, value) -> {
            MapEntry.Builder entry = MapEntry.newBuilder().setUserKey(encode(userKey));
            change.addEntries(value == null ? entry.setNull(true) : entry.setValue(encodeValue(value)));
        });
        return cell.mutation(change);
    }

    /** Removes an entry. It succeeds if there is none. */
    public CompletableFuture<Void> remove(K key, U userKey) {
        return write(() -> removeOp(key, userKey));
    }

    /** Returns {@link #remove} as a mutation for a batch; nothing is sent. */
    public Mutation removeOp(K key, U userKey) {
        Cell cell = cell(key);
        return cell.mutation(cell.change(MutationOp.MUTATION_OP_MAP_REMOVE).addEntries(MapEntry.newBuilder().setUserKey(encode(userKey))));
    }

    /** Holds if the map lacks the entry. */
    public Precondition ifEntryAbsent(K key, U userKey) {
        Cell cell = cell(key);
        return cell.precondition(onEntry(cell, userKey, PreconditionKind.PRECONDITION_KIND_ABSENT));
    }

    /** Holds if the map has the entry, even with a null value. */
    public Precondition ifEntryPresent(K key, U userKey) {
        Cell cell = cell(key);
        return cell.precondition(onEntry(cell, userKey, PreconditionKind.PRECONDITION_KIND_PRESENT));
    }

    /** Holds if the entry is present with the same bytes as this value, or with null if that is given. */
    public Precondition ifEntryEqual(K key, U userKey, @Nullable V value) {
        Cell cell = cell(key);
        return cell.precondition(value == null ? onEntry(cell, userKey, PreconditionKind.PRECONDITION_KIND_NULL)
                : onEntry(cell, userKey, PreconditionKind.PRECONDITION_KIND_EQUAL).setValue(encodeValue(value)));
    }

    /** Holds if the entry still has the version that {@link #load} gave. */
    public Precondition ifEntryVersion(K key, U userKey, long version) {
        Cell cell = cell(key);
        return cell.precondition(onEntry(cell, userKey, PreconditionKind.PRECONDITION_KIND_VERSION).setVersion(version));
    }

    private StateOuterClass.Precondition.Builder onEntry(Cell cell, U userKey, PreconditionKind kind) {
        return cell.condition(kind).setHasUserKey(true).setUserKey(encode(userKey));
    }

    private ByteString encode(U userKey) {
        return Values.encode("user_key", userKeys, userKey, Limits.KEY_BYTES);
    }

    private ByteString encodeValue(V value) {
        return Values.encode("value", values, value, Limits.VALUE_BYTES);
    }

    private Map.Entry<U, V> entry(MapEntry wire) {
        return new AbstractMap.SimpleImmutableEntry<>(Values.decode(userKeys, wire.getUserKey()),
                wire.getNull() ? null : Values.decode(values, wire.getValue()));
    }
}
