package io.keelstate.flink.internal.async;

import static java.util.Objects.requireNonNull;

import io.keelstate.flink.internal.KeyedStore;
import io.keelstate.flink.internal.sync.KeyedBackend;
import io.keelstate.flink.internal.sync.KeyedMap;
import io.keelstate.flink.internal.sync.KeyedState;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.RunnableFuture;
import org.apache.flink.api.common.ExecutionConfig;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.state.v2.State;
import org.apache.flink.api.common.state.v2.StateDescriptor;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.MapSerializer;
import org.apache.flink.runtime.asyncprocessing.StateExecutionController;
import org.apache.flink.runtime.asyncprocessing.StateExecutor;
import org.apache.flink.runtime.asyncprocessing.StateRequestHandler;
import org.apache.flink.runtime.checkpoint.CheckpointOptions;
import org.apache.flink.runtime.checkpoint.SnapshotType;
import org.apache.flink.runtime.execution.CancelTaskException;
import org.apache.flink.runtime.state.AsyncKeyedStateBackend;
import org.apache.flink.runtime.state.CheckpointStreamFactory;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyGroupedInternalPriorityQueue;
import org.apache.flink.runtime.state.Keyed;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.PriorityComparable;
import org.apache.flink.runtime.state.SnapshotResult;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.heap.HeapPriorityQueueElement;
import org.apache.flink.runtime.state.internal.InternalAggregatingState;
import org.apache.flink.runtime.state.internal.InternalListState;
import org.apache.flink.runtime.state.internal.InternalMapState;
import org.apache.flink.runtime.state.internal.InternalReducingState;
import org.apache.flink.runtime.state.internal.InternalValueState;
import org.apache.flink.runtime.state.v2.StateDescriptorUtils;
import org.apache.flink.runtime.state.v2.internal.InternalKeyedState;
import org.apache.flink.runtime.state.v2.internal.InternalPartitionedState;
import org.apache.flink.util.FlinkRuntimeException;
import org.slf4j.LoggerFactory;

/**
 * The backend of State V2. It stores the same rows and schemas as the synchronous one, so a job can change between the two, and its
 * savepoints restore on other backends.
 */
public final class AsyncBackend<K> implements AsyncKeyedStateBackend<K> {
    private final KeyedStore<K> store;
    private final KeyedBackend<K> backend;
    private final KeyedStateBackendParameters<K> task;
    private final Loader<K> loader;
    private final CallOrder<K> order;
    private final LateAnswers lateAnswers;
    private final Map<String, InternalPartitionedState<?>> byName = new HashMap<>();
    private final Thread taskThread = Thread.currentThread();

    public AsyncBackend(KeyedBackend<K> backend, KeyedStateBackendParameters<K> task) {
        this.backend = backend;
        this.task = task;
        store = backend.store();
        ExecutionConfig config = task.getEnv().getExecutionConfig();
        loader = new Loader<>(store.cache(), store.upkeep(), config.getAsyncStateActiveBufferSize());
        order = new CallOrder<>(backend, store.cache(), loader, config.getAsyncStateTotalBufferSize(),
                (message, cause) -> task.getEnv().failExternally(new FlinkRuntimeException(message, cause)));
        lateAnswers = new LateAnswers(task);
    }

    @Override
    @SuppressWarnings("unchecked")
    public void setup(StateRequestHandler handler) {
        loader.setUp((StateExecutionController<K>) handler);
        backend.runBeforeEachAccess(order::catchUp);
    }

    @Override
    public StateExecutor createStateExecutor() {
        return loader;
    }

    /** As on RocksDB, it makes the default namespace current. A window's own state depends on that. */
    @Override
    @SuppressWarnings("unchecked")
    public <N, S extends State, V> S getOrCreateKeyedState(N defaultNamespace, TypeSerializer<N> namespaces,
            StateDescriptor<V> descriptor) throws Exception {
        InternalPartitionedState<N> state = (InternalPartitionedState<N>) byName.get(descriptor.getStateId());
        if (state == null) {
            order.allowLateAnswers(lateAnswers.suitCallers());
            descriptor.initializeSerializerUnlessSet(task.getEnv().getExecutionConfig());
            state = (InternalPartitionedState<N>) create(namespaces, descriptor);
            byName.put(descriptor.getStateId(), state);
        }
        state.setCurrentNamespace(defaultNamespace);
        return (S) state;
    }

    @Override
    @SuppressWarnings("rawtypes")
    public <N, S extends InternalKeyedState, V> S createStateInternal(N defaultNamespace, TypeSerializer<N> namespaces,
            StateDescriptor<V> descriptor) throws Exception {
        return getOrCreateKeyedState(defaultNamespace, namespaces, descriptor);
    }

    @SuppressWarnings({"unchecked", "rawtypes"})
    private InternalPartitionedState<?> create(TypeSerializer<?> namespaces, StateDescriptor<?> descriptor)
            throws Exception {
        var synchronous = StateDescriptorUtils.transformFromV2ToV1((StateDescriptor) descriptor);
        StateTtlConfig ttl = descriptor.getTtlConfig();
        if (ttl.isEnabled()) { // Flink's conversion drops it
            synchronous.enableTimeToLive(ttl);
        }
        Object state = backend.getOrCreateKeyedState(namespaces, synchronous);
        KeyedState<K, ?, ?> stored = requireNonNull(backend.stored(descriptor.getStateId()));
        Calls calls = new Calls(order, stored);
        TypeSerializer values = descriptor.getSerializer();
        return switch (descriptor.getType()) {
            case VALUE -> new AsyncValue<>((InternalValueState) state, calls, values);
            case LIST -> new AsyncList<>((InternalListState) state, calls, values);
            case REDUCING -> new AsyncReducing<>((InternalReducingState) state, calls, values);
            case AGGREGATING -> new AsyncAggregating<>((InternalAggregatingState) state, calls,
                    task.getEnv().getExecutionConfig().getSerializerConfig());
            case MAP -> {
                MapSerializer maps = (MapSerializer) synchronous.getSerializer();
                yield ttl.isEnabled()
                        ? new ExpiringMap<>((InternalMapState) state, (KeyedMap) stored, calls, maps, ttl,
                                task.getTtlTimeProvider())
                        : new AsyncMap<>((InternalMapState) state, (KeyedMap) stored, calls, maps);
            }
        };
    }

    @Override
    public <T extends HeapPriorityQueueElement & PriorityComparable<? super T> & Keyed<?>> KeyGroupedInternalPriorityQueue<T> create(
            String name, TypeSerializer<T> serializer) {
        return new SettledTimers<>(name, store.timers(name, serializer), order, loader);
    }

    @Override
    public KeyGroupRange getKeyGroupRange() {
        return task.getKeyGroupRange();
    }

    /** Flink has waited for all records, but a function may have made further calls for its snapshot. */
    @Override
    public RunnableFuture<SnapshotResult<KeyedStateHandle>> snapshot(long id, long timestamp, CheckpointStreamFactory streams,
            CheckpointOptions options) throws Exception {
        order.catchUpAll();
        return store.snapshot(id, timestamp, streams, options);
    }

    @Override
    public void notifyCheckpointComplete(long id) {
        store.checkpointCompleted(id);
    }

    @Override
    public void notifyCheckpointSubsumed(long id) {
        // Marks are released through MarkFileSystem.
    }

    @Override
    public boolean requiresLegacySynchronousTimerSnapshots(SnapshotType type) {
        return false;
    }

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
        if (loader.mailbox() != null && Thread.currentThread() != taskThread) {
            endWaiting();
        }
    }

    /**
     * Another thread closes the backend when the task is cancelled. No request completes from then on, and Flink waits for them at
     * each watermark and barrier, past interrupts. Only a mail that throws ends that. It comes again, because Flink may swallow one.
     */
    private void endWaiting() {
        try {
            requireNonNull(loader.mailbox()).execute(() -> {
                endWaiting();
                throw new CancelTaskException("The Keelstate state backend is closed.");
            }, "end the wait for Keelstate");
        } catch (RejectedExecutionException ended) {
            LoggerFactory.getLogger(AsyncBackend.class).debug("The task takes no mail, so it waits for no request.", ended);
        }
    }

    @Override
    public void dispose() {
        backend.dispose();
    }
}
