package io.keelstate.flink.internal;

import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.MemoryPool;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cache.WriteBuffer;
import io.keelstate.flink.internal.cluster.Application;
import io.keelstate.flink.internal.cluster.Branches;
import io.keelstate.flink.internal.cluster.ClientMetrics;
import io.keelstate.flink.internal.cluster.Connection;
import io.keelstate.flink.internal.cluster.Labels;
import io.keelstate.flink.internal.cluster.MarkFileSystem;
import io.keelstate.flink.internal.cluster.Notice;
import io.keelstate.flink.internal.cluster.Notices;
import io.keelstate.flink.internal.cluster.Placement;
import io.keelstate.flink.internal.disk.DiskTier;
import io.keelstate.flink.internal.snapshot.Checkpoint;
import io.keelstate.flink.internal.snapshot.Manifest;
import io.keelstate.flink.internal.snapshot.Origin;
import io.keelstate.flink.internal.snapshot.Restore;
import io.keelstate.flink.internal.snapshot.Savepoint;
import io.keelstate.flink.internal.state.Schema;
import io.keelstate.flink.internal.state.Tables;
import io.keelstate.flink.internal.state.TimerSet;
import io.keelstate.flink.internal.state.TtlSweeper;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.RunnableFuture;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.api.common.state.StateDescriptor;
import org.apache.flink.api.common.state.StateTtlConfig;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.core.fs.CloseableRegistry;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.UnsupportedFileSystemSchemeException;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.runtime.checkpoint.CheckpointOptions;
import org.apache.flink.runtime.state.AbstractStateBackend;
import org.apache.flink.runtime.state.BackendBuildingException;
import org.apache.flink.runtime.state.CheckpointStreamFactory;
import org.apache.flink.runtime.state.CompositeKeySerializationUtils;
import org.apache.flink.runtime.state.DoneFuture;
import org.apache.flink.runtime.state.KeyExtractorFunction;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyGroupedInternalPriorityQueue;
import org.apache.flink.runtime.state.Keyed;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.PriorityComparable;
import org.apache.flink.runtime.state.PriorityComparator;
import org.apache.flink.runtime.state.SavepointSnapshotStrategy;
import org.apache.flink.runtime.state.SnapshotExecutionType;
import org.apache.flink.runtime.state.SnapshotResult;
import org.apache.flink.runtime.state.SnapshotStrategyRunner;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.StateSnapshotTransformer.StateSnapshotTransformFactory;
import org.apache.flink.util.FlinkRuntimeException;
import org.apache.flink.util.IOUtils;
import org.apache.flink.util.StateMigrationException;

/** The keyed state of one subtask: what the synchronous and the asynchronous backend share. */
public final class KeyedStore<K> implements AutoCloseable {
    public static final String TYPE = "keelstate";

    private static final long REBALANCE_MS = 200;

    private final Settings settings;
    private final KeyedStateBackendParameters<K> task;
    private final Subtask subtask;
    private final ClassLoader classLoader;
    /** The snapshots in progress. Flink's own registry is closed when the restore ends. */
    private final CloseableRegistry snapshots = new CloseableRegistry();
    @GuardedBy("this")
    private final List<ScheduledExecutorService> threads = new ArrayList<>();

    // Set while the store is opened.
    private Branches branches;
    private Notices notices;
    private Origin origin;
    private ScheduledExecutorService upkeep;
    private DiskTier disk;
    private Cache cache;
    private Tables tables;
    private TypeSerializer<K> keys;

    @Nullable
    private ScheduledExecutorService ttlThread;
    @Nullable
    private ClientMetrics.Subscription clientMetrics;

    private KeyedStore(Settings settings, KeyedStateBackendParameters<K> task) {
        this.settings = settings;
        this.task = task;
        subtask = Subtask.of(task);
        classLoader = task.getEnv().getUserCodeClassLoader().asClassLoader();
    }

    public static <K> KeyedStore<K> open(Settings settings, KeyedStateBackendParameters<K> task) throws IOException {
        KeyedStore<K> store = new KeyedStore<>(settings, task);
        try {
            store.open();
            return store;
        } catch (IOException | StateMigrationException | RuntimeException e) {
            store.close();
            throw new BackendBuildingException("Could not open the state in Keelstate. " + e.getMessage(), e);
        }
    }

    @Initializer
    private void open() throws IOException, StateMigrationException {
        requireFileSystem();
        MemoryPool pool = SlotMemory.poolOf(task.getEnv(), task.getManagedMemoryFraction(), settings);
        Restore<K> restore = new Restore<>(task, classLoader);
        connect(restore.place(new Placement(settings.keyspace(), settings.application(), task.getKeyGroupRange(),
                new Placement.Lineage(subtask.lineage(), task.getNumberOfKeyGroups()))));
        restore.open(branches);
        origin = restore.origin();
        upkeep = newThread("cache");
        disk = DiskTier.of(branches, branches.inBackground(), settings.disk(), task, newThread("disk"));
        KeyGroupRange range = task.getKeyGroupRange();
        cache = new Cache(disk, range.getStartKeyGroup(), range.getNumberOfKeyGroups(), restore.sequence(), pool,
                new WriteBuffer(settings.writeBufferBytes(), settings.writeBufferGrows(), System::nanoTime), upkeep);
        upkeep.scheduleWithFixedDelay(cache::rebalance, REBALANCE_MS, REBALANCE_MS, TimeUnit.MILLISECONDS);
        tables = new Tables(cache, task.getKeyGroupRange(), classLoader, task.getTtlTimeProvider());
        restore.load(tables, cache);
        keys = restore.keys();
        for (Manifest manifest : restore.manifests()) {
            publish(restore.checkpointId(), manifest.marked().mark().placement().range(), manifest.encode());
        }
        notices.complete(restore.checkpointId());
        MetricGroup metrics = task.getMetricGroup().addGroup(TYPE);
        cache.register(metrics);
        disk.register(metrics);
        metrics.gauge("bytesRead", branches::bytesRead);
        if (settings.warmUp()) {
            cache.warmUp();
        }
    }

    private static void requireFileSystem() throws IOException {
        try {
            FileSystem.get(MarkFileSystem.ROOT);
        } catch (UnsupportedFileSystemSchemeException e) {
            throw new IOException("Flink does not find the file system \"" + MarkFileSystem.SCHEME + "\", so it could never release "
                    + "a checkpoint's state. Put Keelstate's jar in Flink's lib/ on every machine, not in the job's jar.", e);
        }
    }

    private void connect(Placement placement) {
        try {
            declare(placement);
        } catch (StoreException e) {
            if (!Connection.isOtherCluster(e)) {
                throw e;
            }
            declare(placement);
        }
    }

    @Initializer
    private void declare(Placement placement) {
        try (Connection connection = Connection.to(settings.target(), settings.keyspace())) {
            CompletableFuture<Application> state = Application.declare(connection, settings.keyspace(), settings.application());
            CompletableFuture<Application> board = Application.declare(connection, settings.keyspace(), Notices.stateOf(settings.application()));
            Application application = StoreException.await(state);
            Application noticeBoard = StoreException.await(board);
            branches = new Branches(connection.share(), application, placement, subtask.label());
            notices = new Notices(connection.share(), noticeBoard,
                    subtask.label() + (settings.takesResumePoints() ? "" : Labels.WITHOUT_POINTS));
            clientMetrics = connection.metrics().subscribe(task.getJobID(), task.getMetricGroup());
        }
    }

    private void publish(long checkpoint, KeyGroupRange range, byte[] manifest) throws IOException {
        notices.publish(new Notice(subtask.source(task.getNumberOfKeyGroups()), checkpoint, range, manifest));
    }

    /** The job's serializers may run on it. */
    private synchronized ScheduledExecutorService newThread(String purpose) {
        threads.add(Executors.newSingleThreadScheduledExecutor(work -> {
            Thread thread = new Thread(work, "Keelstate " + purpose + " of " + task.getOperatorIdentifier());
            thread.setDaemon(true);
            thread.setContextClassLoader(classLoader);
            return thread;
        }));
        return threads.get(threads.size() - 1);
    }

    public Cache cache() {
        return cache;
    }

    /** The thread that takes in what the cache has read. */
    public ScheduledExecutorService upkeep() {
        return upkeep;
    }

    public Tables tables() {
        return tables;
    }

    public TypeSerializer<K> keys() {
        return keys;
    }

    public CloseableRegistry snapshots() {
        return snapshots;
    }

    /** @param replaying the descriptor is that of a changelog, and the job's own may have another TTL or none */
    public <N, V> Tables.Registered<N, V> register(StateDescriptor<?, V> descriptor, TypeSerializer<N> namespaces,
            StateSnapshotTransformFactory<?> savepointTransform, boolean replaying)
            throws IOException, StateMigrationException {
        descriptor.initializeSerializerUnlessSet(task.getEnv().getExecutionConfig());
        Tables.Registered<N, V> state = tables.register(descriptor, namespaces, savepointTransform);
        StateTtlConfig ttl = descriptor.getTtlConfig();
        // That strategy is on unless the job has switched off cleanup in the background.
        if (!replaying && ttl.isEnabled() && ttl.getCleanupStrategies().inRocksdbCompactFilter()) {
            ttlThread = ttlThread != null ? ttlThread : newThread("TTL");
            new TtlSweeper(cache, state, task.getKeyGroupRange(), ttl, task.getTtlTimeProvider(), settings.ttlSweepInterval(), ttlThread).start();
        }
        return state;
    }

    public <T extends PriorityComparable<? super T> & Keyed<?>> KeyGroupedInternalPriorityQueue<T> timers(String name,
            TypeSerializer<T> serializer) {
        try {
            return TimerSet.queue(cache, tables.registerTimers(name, serializer), task.getKeyGroupRange(), task.getNumberOfKeyGroups(),
                    KeyExtractorFunction.forKeyedObjects(), PriorityComparator.forPriorityComparableObjects());
        } catch (IOException | StateMigrationException e) {
            throw new FlinkRuntimeException(e);
        }
    }

    public RunnableFuture<SnapshotResult<KeyedStateHandle>> snapshot(long id, long timestamp, CheckpointStreamFactory streams,
            CheckpointOptions options) throws Exception {
        if (options.getCheckpointType().isSavepoint()) { // also a native one has the rows, because a savepoint is self-contained
            return new SnapshotStrategyRunner<>("Keelstate savepoint", new SavepointSnapshotStrategy<>(savepoint()), snapshots,
                    SnapshotExecutionType.ASYNCHRONOUS).snapshot(id, timestamp, streams, options);
        }
        List<Schema> schemas = tables.schemas();
        if (schemas.isEmpty()) {
            publish(id, task.getKeyGroupRange(), new byte[0]);
            return DoneFuture.of(SnapshotResult.empty());
        }
        byte[] keySerializer = Manifest.describe(keys);
        String graph = Labels.graphOf(task.getEnv().getExecutionId().toString());
        record Cut(Branches.Pending mark, long sequence) {}
        Cut cut = cache.flushAnd(sequence -> new Cut(branches.mark(graph, Labels.ofCheckpoint(id)), sequence));
        Manifest manifest = new Manifest(cut.mark.marked(), cut.sequence, keySerializer, schemas);
        publish(id, task.getKeyGroupRange(), manifest.encode());
        return Checkpoint.of(id, origin, manifest, cut.mark.stored(), branches, streams, snapshots);
    }

    /** It only tells outside readers. Marks are released through {@link MarkFileSystem}. */
    public void checkpointCompleted(long id) {
        notices.complete(id);
    }

    public Savepoint<K> savepoint() throws IOException {
        return new Savepoint<>(tables, keys, task.getKeyGroupRange(),
                CompositeKeySerializationUtils.computeRequiredBytesInKeyGroupPrefix(task.getNumberOfKeyGroups()),
                AbstractStateBackend.getCompressionDecorator(task.getEnv().getExecutionConfig()),
                () -> cache.flushAnd(sequence -> branches.freeze("savepoint")));
    }

    /** Any thread may call it, and more than once. It does not wait for the cluster. */
    @Override
    public synchronized void close() {
        IOUtils.closeQuietly(snapshots);
        IOUtils.closeQuietly(clientMetrics);
        if (disk != null) { // first, because it would take the interruption of its thread for a failure of the disk
            disk.close();
        }
        threads.forEach(ScheduledExecutorService::shutdownNow);
        if (cache != null) {
            cache.close();
        }
        if (branches != null) {
            branches.close();
            notices.close();
        }
    }
}
