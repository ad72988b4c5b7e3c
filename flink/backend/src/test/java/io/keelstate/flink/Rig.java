package io.keelstate.flink;

import io.keelstate.client.testing.LocalCluster;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.RunnableFuture;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.ExecutionConfig;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.state.State;
import org.apache.flink.api.common.state.StateDescriptor;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.base.IntSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.core.fs.CloseableRegistry;
import org.apache.flink.runtime.checkpoint.CheckpointOptions;
import org.apache.flink.runtime.checkpoint.CheckpointType;
import org.apache.flink.runtime.checkpoint.Checkpoints;
import org.apache.flink.runtime.checkpoint.OperatorState;
import org.apache.flink.runtime.checkpoint.OperatorSubtaskState;
import org.apache.flink.runtime.checkpoint.SavepointType;
import org.apache.flink.runtime.checkpoint.SnapshotType;
import org.apache.flink.runtime.checkpoint.metadata.CheckpointMetadata;
import org.apache.flink.runtime.jobgraph.OperatorID;
import org.apache.flink.runtime.operators.testutils.MockEnvironment;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.CheckpointStorageLocationReference;
import org.apache.flink.runtime.state.CheckpointStreamFactory;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyGroupRangeAssignment;
import org.apache.flink.runtime.state.KeyGroupedInternalPriorityQueue;
import org.apache.flink.runtime.state.KeyedStateBackendParametersImpl;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.SnapshotResult;
import org.apache.flink.runtime.state.StateBackendLoader;
import org.apache.flink.runtime.state.VoidNamespace;
import org.apache.flink.runtime.state.VoidNamespaceSerializer;
import org.apache.flink.runtime.state.memory.MemCheckpointStreamFactory;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.streaming.api.operators.StreamOperatorStateHandler;
import org.apache.flink.streaming.api.operators.TimerHeapInternalTimer;
import org.apache.flink.streaming.api.operators.TimerSerializer;
import org.apache.flink.util.IOUtils;

/** Opens keyed backends as a task does, without a job. Closing it disposes of them. */
final class Rig implements AutoCloseable {
    final Configuration config;
    final Stored stored;
    /** The time of TTLs. */
    final AtomicLong now = new AtomicLong();
    /** Each backend belongs to a job of its own unless this is set. */
    JobID job;
    int maxParallelism = 6;
    boolean compressed;
    double managedFraction = 1;
    /** Those of the newest backend. */
    Gauges gauges;
    ClassLoader classLoader = Rig.class.getClassLoader();
    private final List<AbstractKeyedStateBackend<?>> backends = new ArrayList<>();
    private final List<MockEnvironment> environments = new ArrayList<>();
    private final Map<Object, KeyGroupedInternalPriorityQueue<TimerHeapInternalTimer<Integer, VoidNamespace>>> queues = new HashMap<>();

    Rig(CacheMode mode) {
        this(LocalCluster.shared(), mode);
    }

    Rig(LocalCluster cluster, CacheMode mode) {
        config = Stored.newApplication(cluster, mode);
        stored = new Stored(config);
    }

    /** Later backends are of this type. */
    Rig using(String type) {
        config.set(StateBackendOptions.STATE_BACKEND, type);
        return this;
    }

    /** The only subtask of an operator with int keys. Key 0 is current. */
    AbstractKeyedStateBackend<Integer> open(KeyedStateHandle... handles) throws Exception {
        AbstractKeyedStateBackend<Integer> backend = open(IntSerializer.INSTANCE, 0, 1, List.of(handles));
        backend.setCurrentKey(0);
        return backend;
    }

    <K> AbstractKeyedStateBackend<K> open(TypeSerializer<K> keys, int subtask, int parallelism, List<KeyedStateHandle> handles) throws Exception {
        ExecutionConfig execution = new ExecutionConfig();
        execution.setUseSnapshotCompression(compressed);
        MockEnvironment env = MockEnvironment.builder().setJobID(job != null ? job : new JobID())
                .setUserCodeClassLoader(classLoader).setExecutionConfig(execution).build();
        env.setCheckpointStorageAccess(new JobManagerCheckpointStorage().createCheckpointStorage(env.getJobID())); // for ForSt
        environments.add(env);
        gauges = new Gauges();
        KeyGroupRange range = KeyGroupRangeAssignment.computeKeyGroupRangeForOperatorIndex(maxParallelism, parallelism, subtask);
        List<KeyedStateHandle> own = handles.stream().map(handle -> handle.getIntersection(range)).filter(Objects::nonNull).toList();
        try (CloseableRegistry restoring = new CloseableRegistry()) {
            AbstractKeyedStateBackend<K> backend = (AbstractKeyedStateBackend<K>) StateBackendLoader
                    .loadStateBackendFromConfig(config, classLoader, null)
                    .createKeyedStateBackend(new KeyedStateBackendParametersImpl<>(env, env.getJobID(), "operator", keys, maxParallelism, range,
                            env.getTaskKvStateRegistry(), now::get, gauges, (name, value) -> {}, own,
                            config.get(StateBackendOptions.STATE_BACKEND).equals("keelstate") ? restoring
                                    : new CloseableRegistry(),
                            managedFraction));
            backends.add(backend);
            return backend;
        }
    }

    List<AbstractKeyedStateBackend<Integer>> openAll(int parallelism, List<KeyedStateHandle> handles) throws Exception {
        List<AbstractKeyedStateBackend<Integer>> subtasks = new ArrayList<>();
        for (int i = 0; i < parallelism; i++) {
            subtasks.add(open(IntSerializer.INSTANCE, i, parallelism, handles));
        }
        return subtasks;
    }

    /** Makes the key current in the subtask that owns it. */
    AbstractKeyedStateBackend<Integer> select(List<AbstractKeyedStateBackend<Integer>> subtasks, int key) {
        AbstractKeyedStateBackend<Integer> owner = subtasks.get(
                KeyGroupRangeAssignment.assignKeyToParallelOperator(key, maxParallelism, subtasks.size()));
        owner.setCurrentKey(key);
        return owner;
    }

    static <S extends State> S state(AbstractKeyedStateBackend<?> backend, StateDescriptor<S, ?> descriptor) throws Exception {
        return backend.getPartitionedState(VoidNamespace.INSTANCE, VoidNamespaceSerializer.INSTANCE, descriptor);
    }

    /** A backend creates its queue once, as in a task. */
    KeyGroupedInternalPriorityQueue<TimerHeapInternalTimer<Integer, VoidNamespace>> timers(AbstractKeyedStateBackend<Integer> backend) {
        return queues.computeIfAbsent(backend,
                b -> backend.create("timers", new TimerSerializer<>(IntSerializer.INSTANCE, VoidNamespaceSerializer.INSTANCE)));
    }

    static TimerHeapInternalTimer<Integer, VoidNamespace> timer(long time, int key) {
        return new TimerHeapInternalTimer<>(time, key, VoidNamespace.INSTANCE);
    }

    /** The synchronous part of a snapshot. */
    static RunnableFuture<SnapshotResult<KeyedStateHandle>> begin(AbstractKeyedStateBackend<?> backend, SnapshotType type) throws Exception {
        return backend.snapshot(1, 0, streams(), optionsOf(type));
    }

    /** The asynchronous part. The handle passes through the format of _metadata. */
    static KeyedStateHandle finish(RunnableFuture<SnapshotResult<KeyedStateHandle>> snapshot) throws Exception {
        snapshot.run();
        OperatorState operator = Release.operator(new OperatorID(), 1, 1);
        operator.putState(0, OperatorSubtaskState.builder().setManagedKeyedState(snapshot.get().getJobManagerOwnedSnapshot()).build());
        ByteArrayOutputStream out = new ByteArrayOutputStream();
        Checkpoints.storeCheckpointMetadata(new CheckpointMetadata(1, List.of(operator), List.of()), out);
        return Checkpoints.loadCheckpointMetadata(new DataInputStream(new ByteArrayInputStream(out.toByteArray())), Rig.class.getClassLoader(), "")
                .getOperatorStates().iterator().next().getState(0).getManagedKeyedState().iterator().next();
    }

    static KeyedStateHandle checkpoint(AbstractKeyedStateBackend<?> backend) throws Exception {
        return finish(begin(backend, CheckpointType.CHECKPOINT));
    }

    /** A canonical one. */
    static KeyedStateHandle savepoint(AbstractKeyedStateBackend<?> backend) throws Exception {
        return finish(StreamOperatorStateHandler.prepareCanonicalSavepoint(backend, new CloseableRegistry())
                .snapshot(1, 0, streams(), optionsOf(SavepointType.savepoint(SavepointFormatType.CANONICAL))));
    }

    /** The id of a checkpoint's mark. */
    static String markOf(KeyedStateHandle checkpoint) {
        return ((IncrementalRemoteKeyedStateHandle) checkpoint).getPrivateState().get(0).getLocalPath();
    }

    private static CheckpointStreamFactory streams() {
        return new MemCheckpointStreamFactory(Integer.MAX_VALUE);
    }

    private static CheckpointOptions optionsOf(SnapshotType type) {
        return new CheckpointOptions(type, CheckpointStorageLocationReference.getDefault());
    }

    void disposeBackends() {
        backends.forEach(IOUtils::closeQuietly);
        backends.forEach(AbstractKeyedStateBackend::dispose);
        backends.clear();
    }

    @Override
    public void close() {
        disposeBackends();
        environments.forEach(IOUtils::closeQuietly);
    }
}
