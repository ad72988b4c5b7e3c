package io.keelstate.flink.internal.sync;

import io.keelstate.flink.internal.KeyedStore;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.RunnableFuture;
import java.util.stream.Stream;
import javax.annotation.Nullable;
import org.apache.flink.api.common.state.AggregatingStateDescriptor;
import org.apache.flink.api.common.state.ReducingStateDescriptor;
import org.apache.flink.api.common.state.State;
import org.apache.flink.api.common.state.StateDescriptor;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.runtime.checkpoint.CheckpointOptions;
import org.apache.flink.runtime.state.CheckpointStreamFactory;
import org.apache.flink.runtime.state.KeyGroupedInternalPriorityQueue;
import org.apache.flink.runtime.state.Keyed;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.PriorityComparable;
import org.apache.flink.runtime.state.SavepointResources;
import org.apache.flink.runtime.state.SnapshotExecutionType;
import org.apache.flink.runtime.state.SnapshotResult;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.StateSnapshotTransformer.StateSnapshotTransformFactory;
import org.apache.flink.runtime.state.heap.HeapPriorityQueueElement;

/** The backend of Flink's synchronous state API. A cache miss blocks the task for a round trip. */
public final class KeyedBackend<K> extends KeyedBase<K> {
    final KeyedStore<K> store;
    Runnable beforeAccess = () -> {};
    private final Map<String, KeyedState<K, ?, ?>> byName = new HashMap<>();

    public KeyedBackend(KeyedStore<K> store, KeyedStateBackendParameters<K> task, Tracking tracking) {
        super(store, task, tracking);
        this.store = store;
    }

    public KeyedStore<K> store() {
        return store;
    }

    /** State V2 uses it to select the key, and to run the calls that a record has made earlier. */
    public void runBeforeEachAccess(Runnable action) {
        beforeAccess = action;
    }

    /** A state that has been created, without Flink's wrappers for TTL and metrics. */
    @Nullable
    public KeyedState<K, ?, ?> stored(String name) {
        return byName.get(name);
    }

    @Override
    public void setCurrentKey(K key) {
        super.setCurrentKey(key);
        cells.select(key, getCurrentKeyGroupIndex());
    }

    @Override
    public <N, V, E, S extends State, I extends S> I createOrUpdateInternalState(TypeSerializer<N> namespaces,
            StateDescriptor<S, V> descriptor, StateSnapshotTransformFactory<E> savepointTransform) throws Exception {
        return createOrUpdateInternalState(namespaces, descriptor, savepointTransform, false);
    }

    /** Flink sets the flag while it replays the changelog of a checkpoint. The job registers the state again later. */
    @Override
    @SuppressWarnings({"unchecked", "rawtypes"})
    public <N, V, E, S extends State, I extends S> I createOrUpdateInternalState(TypeSerializer<N> namespaces,
            StateDescriptor<S, V> descriptor, StateSnapshotTransformFactory<E> savepointTransform, boolean replaying)
            throws Exception {
        Tables.Registered state = store.register(descriptor, namespaces, savepointTransform, replaying);
        KeyedState<K, ?, ?> created = switch (descriptor.getType()) {
            case VALUE -> new KeyedValue<>(this, state, descriptor.getDefaultValue());
            case LIST -> new KeyedList<>(this, state);
            case MAP -> new KeyedMap<>(this, state);
            case REDUCING -> new KeyedReducing<>(this, state, ((ReducingStateDescriptor) descriptor).getReduceFunction());
            case AGGREGATING -> new KeyedAggregating<>(this, state, ((AggregatingStateDescriptor) descriptor).getAggregateFunction());
            default -> throw new UnsupportedOperationException("Keelstate has no state of type " + descriptor.getType() + ".");
        };
        byName.put(descriptor.getName(), created);
        return (I) created;
    }

    @Override
    public <T extends HeapPriorityQueueElement & PriorityComparable<? super T> & Keyed<?>> KeyGroupedInternalPriorityQueue<T> create(
            String name, TypeSerializer<T> serializer) {
        return store.timers(name, serializer);
    }

    @Override
    public <T extends HeapPriorityQueueElement & PriorityComparable<? super T> & Keyed<?>>
            KeyGroupedInternalPriorityQueue<T> create(String name, TypeSerializer<T> serializer, boolean replaying) {
        return create(name, serializer);
    }

    @Override
    public <N> Stream<K> getKeys(String state, N namespace) {
        return getKeys(List.of(state), namespace);
    }

    /** Flink 1.20 does not ask for it. */
    public <N> Stream<K> getKeys(List<String> states, N namespace) {
        return new KeyListing<>(this).keys(states, namespace);
    }

    @Override
    public <N> Stream<Tuple2<K, N>> getKeysAndNamespaces(String state) {
        return new KeyListing<>(this).keysAndNamespaces(state);
    }

    @Override
    public int numKeyValueStateEntries() {
        return new KeyListing<>(this).count();
    }

    @Override
    public RunnableFuture<SnapshotResult<KeyedStateHandle>> snapshot(long id, long timestamp, CheckpointStreamFactory streams,
            CheckpointOptions options) throws Exception {
        return store.snapshot(id, timestamp, streams, options);
    }

    @Override
    public SavepointResources<K> savepoint() throws IOException {
        return new SavepointResources<>(store.savepoint(), SnapshotExecutionType.ASYNCHRONOUS);
    }

    @Override
    public void notifyCheckpointComplete(long id) {
        store.checkpointCompleted(id);
    }

    /** The cache holds bytes, never the job's objects. */
    @Override
    public boolean isSafeToReuseKVState() {
        return true;
    }

    /** Flink asks for it from 2.2 on. */
    public String getBackendTypeIdentifier() {
        return KeyedStore.TYPE;
    }

    @Override
    public void close() {
        store.close();
    }

    @Override
    public void dispose() {
        super.dispose();
        store.close();
    }
}
