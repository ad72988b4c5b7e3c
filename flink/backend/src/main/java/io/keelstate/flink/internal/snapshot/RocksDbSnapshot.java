package io.keelstate.flink.internal.snapshot;

import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.state.Schema;
import java.io.IOException;
import java.util.List;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.metrics.groups.UnregisteredMetricsGroup;
import org.apache.flink.runtime.state.CheckpointableKeyedStateBackend;
import org.apache.flink.runtime.state.FullSnapshotResources;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle;
import org.apache.flink.runtime.state.KeyGroupRange;
import org.apache.flink.runtime.state.KeyValueStateIterator;
import org.apache.flink.runtime.state.KeyedStateBackendParametersImpl;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.StateBackendLoader;
import org.apache.flink.util.ExceptionUtils;
import org.apache.flink.util.IOUtils;

/**
 * A checkpoint or native savepoint of the RocksDB backend, or of ForSt's synchronous one. RocksDB restores it and gives
 * its rows in canonical form. State V2 operators have no other way in, because Flink takes no canonical savepoint of
 * them.
 */
record RocksDbSnapshot(IncrementalKeyedStateHandle handle) {
    /** Copies the rows of the task's key groups. */
    <K> void copy(KeyedStateBackendParameters<K> task, TypeSerializer<K> keys, List<Schema> schemas, RowLoader loader)
            throws IOException {
        try {
            CheckpointableKeyedStateBackend<K> source = open(task, keys);
            try {
                FullSnapshotResources<K> rows = source.savepoint().getSnapshotResources();
                try {
                    copy(rows, schemas.stream().map(Schema::name).toList(), loader);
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
            throw new IOException("Copying a checkpoint or native savepoint of the rocksdb backend failed: " + cause
                    + ". Check that its files are complete and that the TaskManager has room for them, or restore a "
                    + "canonical savepoint. Its states are " + schemas.stream().map(Schema::name).toList() + ".", e);
        }
    }

    private static void copy(FullSnapshotResources<?> source, List<String> names, RowLoader loader) throws IOException {
        int[] states = source.getMetaInfoSnapshots().stream().mapToInt(meta -> names.indexOf(meta.getName())).toArray();
        try (KeyValueStateIterator rows = source.createKVStateIterator()) {
            for (; rows.isValid(); rows.next()) {
                loader.write(rows.keyGroup(), states[rows.kvStateId()], rows.key(), rows.value());
            }
        }
    }

    private <K> CheckpointableKeyedStateBackend<K> open(KeyedStateBackendParameters<K> task, TypeSerializer<K> keys) throws Exception {
        Configuration config = new Configuration(task.getEnv().getTaskManagerInfo().getConfiguration());
        config.addAll(task.getEnv().getJobConfiguration());
        config.set(StateBackendOptions.STATE_BACKEND, "rocksdb");
        config.setString("state.backend.rocksdb.memory.managed", "false"); // the slot may have none
        config.setString("state.backend.rocksdb.timer-service.factory", "ROCKSDB");
        KeyGroupRange range = task.getKeyGroupRange().getIntersection(handle.getKeyGroupRange());
        return StateBackendLoader.loadStateBackendFromConfig(config, task.getEnv().getUserCodeClassLoader().asClassLoader(), null)
                .createKeyedStateBackend(new KeyedStateBackendParametersImpl<>(task.getEnv(), task.getJobID(), task.getOperatorIdentifier(), keys,
                        task.getNumberOfKeyGroups(), range, null, task.getTtlTimeProvider(), new UnregisteredMetricsGroup(), List.of(handle),
                        task.getCancelStreamRegistry()));
    }
}
