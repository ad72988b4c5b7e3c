package io.keelstate.flink.internal.snapshot;

import io.keelstate.flink.internal.cache.StoreException;
import io.keelstate.flink.internal.cluster.Branches;
import io.keelstate.flink.internal.cluster.Mark;
import io.keelstate.flink.internal.cluster.MarkFileSystem;
import io.keelstate.flink.internal.cluster.Marked;
import java.io.Closeable;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import java.util.concurrent.RunnableFuture;
import org.apache.flink.core.fs.CloseableRegistry;
import org.apache.flink.runtime.state.CheckpointStateOutputStream;
import org.apache.flink.runtime.state.CheckpointStreamFactory;
import org.apache.flink.runtime.state.CheckpointedStateScope;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.SnapshotResult;
import org.apache.flink.runtime.state.StreamStateHandle;
import org.apache.flink.util.IOUtils;
import org.slf4j.LoggerFactory;

/**
 * The asynchronous part of a checkpoint: it waits for the mark and writes the manifest. The mark belongs to Flink once this has
 * a result, and is released here if it fails or is cancelled.
 */
public final class Checkpoint extends FutureTask<SnapshotResult<KeyedStateHandle>> {
    private final Branches branches;
    private final Mark mark;
    /** What cancelling has to close. */
    private final CloseableRegistry open;
    private final CloseableRegistry owner;
    private final Closeable cancel = () -> cancel(true);

    private Checkpoint(Writing writing, Branches branches, CloseableRegistry owner) {
        super(writing::handle);
        this.branches = branches;
        this.owner = owner;
        mark = writing.manifest.marked().mark();
        open = writing.open;
    }

    /** @param owner is closed with the backend */
    public static RunnableFuture<SnapshotResult<KeyedStateHandle>> of(long id, Origin origin, Manifest manifest,
            CompletableFuture<Marked> stored, Branches branches, CheckpointStreamFactory streams,
            CloseableRegistry owner) throws IOException {
        Checkpoint checkpoint = new Checkpoint(
                new Writing(id, origin, manifest, stored, streams, new CloseableRegistry()), branches, owner);
        owner.registerCloseable(checkpoint.cancel);
        return checkpoint;
    }

    @Override
    protected void set(SnapshotResult<KeyedStateHandle> result) {
        super.set(result);
        if (isCancelled()) {
            try {
                ((IncrementalRemoteKeyedStateHandle) result.getJobManagerOwnedSnapshot()).getMetaDataStateHandle().discardState();
            } catch (Exception e) {
                LoggerFactory.getLogger(Checkpoint.class).warn("Could not delete the manifest of a cancelled checkpoint.", e);
            }
        }
    }

    @Override
    protected void setException(Throwable failure) {
        boolean cancelled = isCancelled();
        super.setException(failure);
        if (!cancelled) {
            branches.release(mark);
        }
    }

    @Override
    protected void done() {
        owner.unregisterCloseable(cancel);
        IOUtils.closeQuietly(open);
        if (isCancelled()) {
            branches.release(mark);
        }
    }

    private record Writing(long id, Origin origin, Manifest manifest, CompletableFuture<Marked> stored,
            CheckpointStreamFactory streams, CloseableRegistry open) {
        SnapshotResult<KeyedStateHandle> handle() throws IOException {
            open.registerCloseable(() -> stored.cancel(false));
            Marked marked = StoreException.await(stored);
            Mark mark = marked.mark();
            // Flink's metadata can hold only its own classes of handles.
            return SnapshotResult.of(new IncrementalRemoteKeyedStateHandle(origin.toUuid(), mark.placement().range(),
                    id, List.of(), List.of(MarkFileSystem.handleOf(marked.file())), writeManifest(marked)));
        }

        private StreamStateHandle writeManifest(Marked marked) throws IOException {
            CheckpointStateOutputStream out = streams.createCheckpointStateOutputStream(CheckpointedStateScope.EXCLUSIVE);
            open.registerCloseable(out);
            out.write(new Manifest(marked, manifest.sequence(), manifest.keySerializer(), manifest.schemas()).encode());
            if (!open.unregisterCloseable(out)) {
                throw new CancellationException("The checkpoint was cancelled.");
            }
            return out.closeAndGetHandle();
        }
    }
}
