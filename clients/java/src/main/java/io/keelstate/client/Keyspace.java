package io.keelstate.client;

import com.google.protobuf.ByteString;
import io.keelstate.client.internal.Engine;
import io.keelstate.client.internal.KeyHash;
import io.keelstate.client.internal.Limits;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.function.ToIntFunction;
import javax.annotation.Nullable;
import keelstate.v1.Common.Declaration;
import keelstate.v1.Common.StateKind;
import keelstate.v1.StateOuterClass.Namespace;

/**
 * A named set of states with one key type. It is immutable.
 *
 * <p>A {@code declare} method creates a state unless an equal one exists. An {@code open} method fails with
 * {@code undeclared_state} if there is none. Both fail with {@code conflict} if the state has another kind or other types.
 */
public final class Keyspace<K> {
    final Engine engine;
    final Codec<K> keys;
    private final String keyspace;
    private final ToIntFunction<byte[]> hash;
    @Nullable
    private final Ttl ttl;

    Keyspace(Engine engine, String name, Codec<K> keys, @Nullable Ttl ttl) {
        this.engine = engine;
        this.keys = Limits.present("keys", keys);
        this.ttl = ttl;
        keyspace = Declarations.checkName("keyspace", name);
        hash = KeyHash.of(keys.type());
    }

    /** Returns the keyspace such that the states declared through it get the TTL, also if they exist. Branched state has none. */
    public Keyspace<K> withTtl(Ttl timeToLive) {
        return new Keyspace<>(engine, keyspace, keys, Limits.present("ttl", timeToLive));
    }

    /** Opens a state of partitions with branches and marks, and creates it if it does not exist. */
    public CompletableFuture<BranchedState<K>> declareBranched(String name) {
        return declare(() -> describe(name, StateKind.STATE_KIND_BRANCHED, Codecs.BYTES))
                .thenApply(state -> new BranchedState<>(this, state.getId()));
    }

    /** Opens an existing branched state, or fails with {@code undeclared_state}. */
    public CompletableFuture<BranchedState<K>> openBranched(String name) {
        return open(() -> describe(name, StateKind.STATE_KIND_BRANCHED, Codecs.BYTES))
                .thenApply(state -> new BranchedState<>(this, state.getId()));
    }

    /** Opens a state with one value per key and namespace, and creates it if it does not exist. */
    public <V> CompletableFuture<ValueState<K, V>> declareValue(String name, Codec<V> values) {
        return declare(() -> describe(name, StateKind.STATE_KIND_VALUE, values))
                .thenApply(state -> new ValueState<>(this, state.getId(), null, values));
    }

    /** Opens an existing value state, or fails with {@code undeclared_state}. */
    public <V> CompletableFuture<ValueState<K, V>> openValue(String name, Codec<V> values) {
        return open(() -> describe(name, StateKind.STATE_KIND_VALUE, values))
                .thenApply(state -> new ValueState<>(this, state.getId(), null, values));
    }

    /** Opens a state with a list per key and namespace, and creates it if it does not exist. */
    public <V> CompletableFuture<ListState<K, V>> declareList(String name, Codec<V> values) {
        return declare(() -> describe(name, StateKind.STATE_KIND_LIST, values))
                .thenApply(state -> new ListState<>(this, state.getId(), null, values));
    }

    /** Opens an existing list state, or fails with {@code undeclared_state}. */
    public <V> CompletableFuture<ListState<K, V>> openList(String name, Codec<V> values) {
        return open(() -> describe(name, StateKind.STATE_KIND_LIST, values))
                .thenApply(state -> new ListState<>(this, state.getId(), null, values));
    }

    /** Opens a state with a map per key and namespace, and creates it if it does not exist. */
    public <U, V> CompletableFuture<MapState<K, U, V>> declareMap(String name, Codec<U> userKeys, Codec<V> values) {
        return declare(() -> describe(name, StateKind.STATE_KIND_MAP, values).setUserKeyType(Limits.present("userKeys", userKeys).type()))
                .thenApply(state -> new MapState<>(this, state.getId(), null, userKeys, values));
    }

    /** Opens an existing map state, or fails with {@code undeclared_state}. */
    public <U, V> CompletableFuture<MapState<K, U, V>> openMap(String name, Codec<U> userKeys, Codec<V> values) {
        return open(() -> describe(name, StateKind.STATE_KIND_MAP, values).setUserKeyType(Limits.present("userKeys", userKeys).type()))
                .thenApply(state -> new MapState<>(this, state.getId(), null, userKeys, values));
    }

    /** The functions are sum, min, max, first, last, concat, bit-and and bit-or. */
    public <V> CompletableFuture<FoldState<K, V, V>> declareReducing(String name, String function, Codec<V> values) {
        return declare(() -> describe(name, StateKind.STATE_KIND_REDUCING, values).setFunction(Limits.present("function", function)))
                .thenApply(state -> new FoldState<>(this, state.getId(), null, values, values));
    }

    /** Opens an existing reducing state, whatever its function is. */
    public <V> CompletableFuture<FoldState<K, V, V>> openReducing(String name, Codec<V> values) {
        return open(() -> describe(name, StateKind.STATE_KIND_REDUCING, values))
                .thenApply(state -> new FoldState<>(this, state.getId(), null, values, values));
    }

    /**
     * The functions count and distinct give an int64, mean and variance a float64, and {@code quantiles(q,...)} and
     * {@code topk(k)} JSON. Sum, min and max give the type of the elements.
     */
    public <I, O> CompletableFuture<FoldState<K, I, O>> declareAggregating(String name, String function, Codec<I> in, Codec<O> out) {
        return declare(() -> describe(name, StateKind.STATE_KIND_AGGREGATING, in).setFunction(Declarations.yielding(function, in, out)))
                .thenApply(state -> new FoldState<>(this, state.getId(), null, in, out));
    }

    /** Opens an existing aggregating state. {@code out} must fit the result of its function. */
    public <I, O> CompletableFuture<FoldState<K, I, O>> openAggregating(String name, Codec<I> in, Codec<O> out) {
        return open(() -> describe(name, StateKind.STATE_KIND_AGGREGATING, in)).thenApply(state -> {
            Declarations.yielding(state.getFunction(), in, out);
            return new FoldState<>(this, state.getId(), null, in, out);
        });
    }

    Cell cell(int state, K key, @Nullable Namespace namespace) {
        byte[] encoded = Values.bytes("key", keys, key);
        Limits.check("key", encoded.length, Limits.KEY_BYTES);
        try {
            return new Cell(state, ByteString.copyFrom(encoded), hash.applyAsInt(encoded), namespace);
        } catch (IllegalArgumentException e) {
            throw Limits.invalid("key", "its codec did not write a " + keys.type() + ": " + e.getMessage());
        }
    }

    private CompletableFuture<Declaration> declare(Supplier<Declaration.Builder> wanted) {
        return Values.deferring(() -> Declarations.declare(engine, (ttl == null ? wanted.get() : ttl.applyTo(wanted.get())).build()));
    }

    private CompletableFuture<Declaration> open(Supplier<Declaration.Builder> wanted) {
        return Values.deferring(() -> Declarations.open(engine, wanted.get().build()));
    }

    private Declaration.Builder describe(String name, StateKind kind, Codec<?> values) {
        return Declaration.newBuilder().setKeyspace(keyspace).setName(Declarations.checkName("name", name)).setKind(kind)
                .setKeyType(keys.type()).setValueType(Limits.present("values", values).type());
    }
}
