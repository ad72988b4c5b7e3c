package io.keelstate.flink.internal.snapshot;

import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.cache.Cache;
import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cluster.Branches;
import io.keelstate.flink.internal.cluster.MarkFileSystem;
import io.keelstate.flink.internal.cluster.Placement;
import io.keelstate.flink.internal.state.Cells;
import io.keelstate.flink.internal.state.Schema;
import io.keelstate.flink.internal.state.Tables;
import java.io.IOException;
import java.io.InputStream;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.flink.api.common.typeutils.TypeSerializer;
import org.apache.flink.api.common.typeutils.TypeSerializerSchemaCompatibility;
import org.apache.flink.api.common.typeutils.TypeSerializerSnapshot;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle;
import org.apache.flink.runtime.state.KeyGroupsSavepointStateHandle;
import org.apache.flink.runtime.state.KeyGroupsStateHandle;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.StateBackend.KeyedStateBackendParameters;
import org.apache.flink.runtime.state.StateSerializerProvider;
import org.apache.flink.runtime.state.StreamStateHandle;
import org.apache.flink.runtime.state.restore.FullSnapshotRestoreOperation;
import org.apache.flink.runtime.state.restore.KeyGroup;
import org.apache.flink.runtime.state.restore.KeyGroupEntry;
import org.apache.flink.runtime.state.restore.SavepointRestoreResult;
import org.apache.flink.runtime.state.restore.ThrowingIterator;
import org.apache.flink.util.StateMigrationException;

/** What a subtask starts from: the marks of checkpoints, which are opened, and savepoints and other backends' snapshots, which are loaded. */
public final class Restore<K> {
    private final List<Manifest> manifests = new ArrayList<>();
    private final List<Origin> origins = new ArrayList<>();
    private long checkpointId;
    private final List<Foreign<K>> foreign = new ArrayList<>();
    private final KeyedStateBackendParameters<K> task;
    private final ClassLoader classLoader;
    private TypeSerializer<K> keys;

    /** A snapshot that has the rows itself. */
    private record Foreign<K>(KeyedStateHandle handle, Header<K> header) {}

    public Restore(KeyedStateBackendParameters<K> task, ClassLoader classLoader) throws IOException, StateMigrationException {
        this.task = task;
        this.classLoader = classLoader;
        keys = task.getKeySerializer();
        for (KeyedStateHandle whole : task.getStateHandles()) {
            KeyedStateHandle handle = whole == null ? null : whole.getIntersection(task.getKeyGroupRange());
            if (handle instanceof KeyGroupsStateHandle file) {
                addForeign(file, file,
                        file instanceof KeyGroupsSavepointStateHandle ? "savepoint" : "hashmap checkpoint");
            } else if (handle != null) {
                addCheckpoint(handle);
            }
        }
    }

    private void addCheckpoint(KeyedStateHandle handle) throws IOException, StateMigrationException {
        if (handle instanceof IncrementalKeyedStateHandle incremental) {
            byte[] bytes;
            try (InputStream in = incremental.getMetaDataStateHandle().openInputStream()) {
                bytes = in.readAllBytes();
            }
            // The mark tells a manifest whose first bytes are damaged from the metadata of another backend.
            if (Manifest.isOne(bytes) || MarkFileSystem.pathIn(handle).isPresent()) {
                origins.add(Origin.of(incremental));
                manifests.add(Manifest.decode(bytes));
                checkKeys(manifests.get(manifests.size() - 1).keys(classLoader), "checkpoint");
                checkpointId = incremental.getCheckpointId();
            } else {
                addForeign(handle, incremental.getMetaDataStateHandle(), "rocksdb checkpoint");
            }
        } else {
            throw new IOException("This is a checkpoint or native savepoint of a state backend that "
                    + "state.backend.type: keelstate cannot read (" + handle.getClass().getSimpleName()
                    + "). Take a canonical savepoint with that backend, and restore it.");
        }
    }

    private void addForeign(KeyedStateHandle handle, StreamStateHandle description, String what)
            throws IOException, StateMigrationException {
        Header<K> header = Header.of(description, handle.getKeyGroupRange(), classLoader);
        checkKeys(header.keys(), what);
        foreign.add(new Foreign<>(handle, header));
    }

    private void checkKeys(TypeSerializerSnapshot<K> restored, String what) throws StateMigrationException {
        TypeSerializerSchemaCompatibility<K> fit = keys.snapshotConfiguration().resolveSchemaCompatibility(restored);
        if (fit.isIncompatible() || fit.isCompatibleAfterMigration()) {
            throw new StateMigrationException("The new key serializer (" + keys + ") must be compatible with the "
                    + what + "'s. Keep the type of the key.");
        }
        keys = fit.isCompatibleWithReconfiguredSerializer() ? fit.getReconfiguredSerializer() : keys;
    }

    /** The job's key serializer, reconfigured if the restored one needs that. */
    public TypeSerializer<K> keys() {
        return keys;
    }

    public List<Manifest> manifests() {
        return manifests;
    }

    /** The checkpoint that the manifests are from. */
    public long checkpointId() {
        return checkpointId;
    }

    /** What this subtask's checkpoints pass on. */
    public Origin origin() {
        return Origin.after(origins, task.getJobID());
    }

    public long sequence() {
        return manifests.stream().mapToLong(Manifest::sequence).max().orElse(0);
    }

    /** Returns the placement of a new job, changed to that of the checkpoint where it has one. */
    public Placement place(Placement fresh) throws IOException {
        Placement placement = fresh;
        for (Manifest manifest : manifests) {
            Placement old = manifest.marked().mark().placement();
            if (!old.keyspace().equals(fresh.keyspace()) || !old.application().equals(fresh.application())) {
                throw new IOException("The checkpoint's state is in " + old.keyspace() + "/" + old.application() + ", not in "
                        + fresh.keyspace() + "/" + fresh.application() + ". Set " + KeelstateOptions.KEYSPACE.key() + " and "
                        + KeelstateOptions.APPLICATION.key() + " to those names, or move the job with a savepoint.");
            }
            placement = placement.continuing(old);
        }
        return placement;
    }

    /** A manifest arrives uncut at a rescale, so only its part in this range is opened. */
    public void open(Branches branches) {
        StoreException.await(CompletableFuture.allOf(
                manifests.stream().map(manifest -> branches.continueFrom(manifest.marked())).toArray(CompletableFuture<?>[]::new)));
    }

    public void load(Tables tables, Cache cache) throws IOException, StateMigrationException {
        for (Manifest manifest : manifests) {
            for (Schema schema : manifest.schemas()) {
                tables.restore(schema);
            }
        }
        for (Foreign<K> snapshot : foreign) {
            List<Schema> schemas = snapshot.header.schemas();
            int maxParallelism = task.getNumberOfKeyGroups();
            RowLoader loader = new RowLoader(schemas, tables, cache, new Cells<>(keys, maxParallelism), classLoader);
            if (snapshot.handle instanceof KeyGroupsSavepointStateHandle) {
                copySavepoint(snapshot.handle, loader);
            } else if (snapshot.handle instanceof KeyGroupsStateHandle heap) {
                new HeapSnapshot<>(snapshot.header, keys, maxParallelism, loader, classLoader)
                        .copy(heap, task.getCancelStreamRegistry());
            } else {
                new RocksDbSnapshot((IncrementalKeyedStateHandle) snapshot.handle).copy(task, keys, schemas, loader);
            }
        }
    }

    private void copySavepoint(KeyedStateHandle handle, RowLoader loader) throws IOException, StateMigrationException {
        FullSnapshotRestoreOperation<K> reader = new FullSnapshotRestoreOperation<>(task.getKeyGroupRange(),
                classLoader, List.of(handle), StateSerializerProvider.fromNewRegisteredSerializer(keys));
        try (ThrowingIterator<SavepointRestoreResult> parts = reader.restore();
                ThrowingIterator<KeyGroup> groups = parts.next().getRestoredKeyGroups()) {
            copy(groups, loader);
        }
    }

    private static void copy(ThrowingIterator<KeyGroup> groups, RowLoader loader) throws IOException, StateMigrationException {
        while (groups.hasNext()) {
            KeyGroup group = groups.next();
            try (ThrowingIterator<KeyGroupEntry> entries = group.getKeyGroupEntries()) {
                while (entries.hasNext()) {
                    KeyGroupEntry entry = entries.next();
                    loader.write(group.getKeyGroupId(), entry.getKvStateId(), entry.getKey(), entry.getValue());
                }
            }
        }
    }
}
