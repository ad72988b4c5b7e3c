package io.keelstate.flink.internal.resume;

import java.io.IOException;
import java.util.List;
import java.util.function.Consumer;
import org.apache.flink.runtime.state.CheckpointMetadataOutputStream;
import org.apache.flink.runtime.state.CheckpointStateOutputStream;
import org.apache.flink.runtime.state.CheckpointStorageLocation;
import org.apache.flink.runtime.state.CheckpointStorageLocationReference;
import org.apache.flink.runtime.state.CheckpointedStateScope;
import org.apache.flink.runtime.state.CompletedCheckpointStorageLocation;
import org.apache.flink.runtime.state.StreamStateHandle;

/** The location of one checkpoint, which reports when Flink has written the metadata or has given it up. */
record WatchedLocation(CheckpointStorageLocation location, Consumer<CompletedCheckpointStorageLocation> finalized,
        Runnable aborted) implements CheckpointStorageLocation {
    @Override
    public CheckpointMetadataOutputStream createMetadataOutputStream() throws IOException {
        CheckpointMetadataOutputStream out = location.createMetadataOutputStream();
        return new CheckpointMetadataOutputStream() {
            @Override
            public CompletedCheckpointStorageLocation closeAndFinalizeCheckpoint() throws IOException {
                CompletedCheckpointStorageLocation completed = out.closeAndFinalizeCheckpoint();
                finalized.accept(completed);
                return completed;
            }

            @Override
            public void write(int b) throws IOException {
                out.write(b);
            }

            @Override
            public void write(byte[] bytes, int offset, int length) throws IOException {
                out.write(bytes, offset, length);
            }

            @Override
            public long getPos() throws IOException {
                return out.getPos();
            }

            @Override
            public void flush() throws IOException {
                out.flush();
            }

            @Override
            public void sync() throws IOException {
                out.sync();
            }

            @Override
            public void close() throws IOException {
                out.close();
            }
        };
    }

    @Override
    public void disposeOnFailure() throws IOException {
        aborted.run();
        location.disposeOnFailure();
    }

    @Override
    public CheckpointStorageLocationReference getLocationReference() {
        return location.getLocationReference();
    }

    @Override
    public CheckpointStateOutputStream createCheckpointStateOutputStream(CheckpointedStateScope scope)
            throws IOException {
        return location.createCheckpointStateOutputStream(scope);
    }

    @Override
    public boolean canFastDuplicate(StreamStateHandle handle, CheckpointedStateScope scope) throws IOException {
        return location.canFastDuplicate(handle, scope);
    }

    @Override
    public List<StreamStateHandle> duplicate(List<StreamStateHandle> handles, CheckpointedStateScope scope)
            throws IOException {
        return location.duplicate(handles, scope);
    }
}
