package io.keelstate.flink.internal.snapshot;

import io.keelstate.flink.internal.cache.StoreException;
import java.io.IOException;
import java.io.InputStream;
import java.util.List;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.core.memory.DataInputViewStreamWrapper;
import org.apache.flink.metrics.groups.UnregisteredMetricsGroup;
import org.apache.flink.runtime.state.CheckpointableKeyedStateBackend;
import org.apache.flink.runtime.state.FullSnapshotResources;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyGroupsStateHandle;
import org.apache.flink.runtime.state.KeyedBackendSerializationProxy;
import org.apache.flink.runtime.state.KeyedStateBackendParametersImpl;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.StateBackendLoader;
import org.apache.flink.runtime.state.metainfo.StateMetaInfoSnapshot.BackendStateType;
import org.apache.flink.util.ExceptionUtils;
import org.apache.flink.util.IOUtils;
import org.apache.flink.util.StateMigrationException;
import org.apache.flink.util.function.ThrowingConsumer;

/**
 * A checkpoint or native savepoint of the heap or the RocksDB backend. That backend restores it and gives its rows in canonical form.
 * State V2 operators have no other way in, because Flink takes no canonical savepoint of them.
 *
 * @param backend its value of state.backend.type
 */
record NativeSnapshot(String backend, KeyedStateHandle handle) {
    static NativeSnapshot of(KeyedStateHandle handle, ClassLoader classLoader) throws IOException {
        if (handle instanceof KeyGroupsStateHandle) {
            return new NativeSnapshot("hashmap", handle);
        }
        if (!(handle instanceof IncrementalKeyedStateHandle files)) {
            throw new IOException("This is a checkpoint or native savepoint of a state backend that state.backend.type: keelstate cannot read ("
                    + handle.getClass().getSimpleName() + "). Take a canonical savepoint with that backend, and restore it.");
        }
        if (isOfAsyncForSt(files, classLoader)) {
            throw new IOException("This is a checkpoint or native savepoint of State V2 on ForSt, which state.backend.type: keelstate cannot read, "
                    + "and Flink takes no canonical savepoint of it. Keep the job on ForSt, or run it on Keelstate from the start of its input.");
        }
        return new NativeSnapshot("rocksdb", handle);
    }

    /** ForSt's handles are of the same class as RocksDB's, but only it describes states in the terms of State V2. */
    private static boolean isOfAsyncForSt(IncrementalKeyedStateHandle handle, ClassLoader classLoader) throws IOException {
        KeyedBackendSerializationProxy<?> description = new KeyedBackendSerializationProxy<>(classLoader);
        try (InputStream in = handle.getMetaDataStateHandle().openInputStream()) {
            description.read(new DataInputViewStreamWrapper(in));
        } catch (IOException | RuntimeException e) {
            throw new IOException("This checkpoint is not Keelstate's, and its states cannot be read as RocksDB's: " + e.getMessage()
                    + ". Check that the job has the classes of their serializers, or restore a canonical savepoint.", e);
        }
        return description.getStateMetaInfoSnapshots().stream().anyMatch(state -> state.getBackendStateType() == BackendStateType.KEY_VALUE_V2);
    }

    /** Shows the reader the rows of the task's key groups. */
    <K> void read(KeyedStateBackendParameters<K> task, TypeSerializer<K> keys, ThrowingConsumer<FullSnapshotResources<K>, Exception> reader)
            throws IOException {
        try {
            CheckpointableKeyedStateBackend<K> source = open(task, keys);
            try {
                FullSnapshotResources<K> rows = source.savepoint().getSnapshotResources();
                try {
                    reader.accept(rows);
                } finally {
                    rows.release();
                }
            } finally {
                IOUtils.closeQuietly(source);
                source.dispose();
            }
        } catch (StoreException e) {
            throw e; // Keelstate failed, not the snapshot
        } catch (Exception e) {
            Throwable cause = ExceptionUtils.findThrowable(e, t -> t.getCause() == null).orElse(e);
            throw new IOException("Copying a checkpoint or native savepoint of the " + backend + " backend failed: " + cause + ". "
                    + (cause instanceof StateMigrationException ? "Keep the type of the key."
                            : "Check that its files are complete and that the TaskManager has room for them, or restore another one."), e);
        }
    }

    private <K> CheckpointableKeyedStateBackend<K> open(KeyedStateBackendParameters<K> task, TypeSerializer<K> keys) throws Exception {
        Configuration config = new Configuration(task.getEnv().getTaskManagerInfo().getConfiguration());
        config.addAll(task.getEnv().getJobConfiguration());
        config.set(StateBackendOptions.STATE_BACKEND, backend);
        config.setString("state.backend.rocksdb.memory.managed", "false"); // the slot may have none
        config.setString("state.backend.rocksdb.timer-service.factory", "ROCKSDB");
        KeyGroupRange range = task.getKeyGroupRange().getIntersection(handle.getKeyGroupRange());
        return StateBackendLoader.loadStateBackendFromConfig(config, task.getEnv().getUserCodeClassLoader().asClassLoader(), null)
                .createKeyedStateBackend(new KeyedStateBackendParametersImpl<>(task.getEnv(), task.getJobID(), task.getOperatorIdentifier(), keys,
                        task.getNumberOfKeyGroups(), range, null, task.getTtlTimeProvider(), new UnregisteredMetricsGroup(), List.of(handle),
                        task.getCancelStreamRegistry()));
    }
}
