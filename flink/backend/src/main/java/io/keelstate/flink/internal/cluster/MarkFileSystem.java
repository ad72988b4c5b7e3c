package io.keelstate.flink.internal.cluster;

import io.keelstate.flink.KeelstateOptions;
import java.io.IOException;
import java.net.URI;
import java.util.Base64;
import java.util.List;
import java.util.Optional;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.fs.BlockLocation;
import org.apache.flink.core.fs.FSDataInputStream;
import org.apache.flink.core.fs.FSDataOutputStream;
import org.apache.flink.core.fs.FileStatus;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.Path;
import org.apache.flink.runtime.state.IncrementalKeyedStateHandle.HandleAndLocalPath;
import org.apache.flink.runtime.state.IncrementalRemoteKeyedStateHandle;
import org.apache.flink.runtime.state.KeyedStateHandle;
import org.apache.flink.runtime.state.filesystem.FileStateHandle;

/**
 * Shows marks to Flink as files. A checkpoint lists one, and Flink deletes it exactly when it discards the checkpoint. Its
 * notifications to the tasks cannot serve for that: they get lost, and announce an abort also for a checkpoint that was kept.
 */
public final class MarkFileSystem extends FileSystemBase {
    public static final String SCHEME = "keel";
    public static final URI ROOT = URI.create(SCHEME + ":/");

    private static final String VERSION = "v1";

    public static Path pathOf(MarkFile file) throws IOException {
        return new Path(ROOT + VERSION + "/" + file.mark().id() + "/"
                + Base64.getUrlEncoder().withoutPadding().encodeToString(file.encode()));
    }

    /** The file by which a subtask's handle owns its mark. */
    public static HandleAndLocalPath handleOf(MarkFile file) throws IOException {
        return HandleAndLocalPath.of(new FileStateHandle(pathOf(file), 0), file.mark().id());
    }

    /** The path of the mark that a handle owns. Other backends' handles and those of resume points have none. */
    public static Optional<Path> pathIn(KeyedStateHandle handle) {
        return (handle instanceof IncrementalRemoteKeyedStateHandle remote ? remote.getPrivateState()
                : List.<HandleAndLocalPath>of()).stream().map(HandleAndLocalPath::getHandle)
                .filter(FileStateHandle.class::isInstance).map(file -> ((FileStateHandle) file).getFilePath())
                .filter(path -> SCHEME.equals(path.toUri().getScheme())).findFirst();
    }

    public static Optional<MarkFile> fileOf(KeyedStateHandle handle) throws IOException {
        Optional<Path> path = pathIn(handle);
        return path.isPresent() ? Optional.of(fileOf(path.get())) : Optional.empty();
    }

    public static MarkFile fileOf(Path path) throws IOException {
        String[] parts = path.getPath().split("/");
        try {
            if (parts.length == 4 && parts[1].equals(VERSION)) {
                return MarkFile.decode(Base64.getUrlDecoder().decode(parts[3]));
            }
        } catch (IOException | RuntimeException e) {
            throw new IOException(path + " is a damaged name of a Keelstate mark.", e);
        }
        throw new IOException(path + " is no name of a Keelstate mark that this version knows.");
    }

    /** With this type, the JVM verifies the factory without loading a class that needs Java 17. */
    static FileSystem instance() {
        return new MarkFileSystem();
    }

    static void configure(Configuration config) {
        if (config.contains(KeelstateOptions.ENDPOINTS)) {
            Homes.remember(Target.of(config), config.get(KeelstateOptions.KEYSPACE));
        }
    }

    @Override
    public boolean delete(Path path, boolean recursive) throws IOException {
        Releases.release(fileOf(path));
        return true;
    }

    /** Flink asks only after a failed deletion, and reports that if the file exists. */
    @Override
    public boolean exists(Path path) {
        return true;
    }

    private static IOException noFile(Path path) {
        String inCode = " On Flink 1.20, also remove any call of env.setStateBackend.";
        if (path.getPath().startsWith("/resume/")) {
            return new IOException(path + " is a resume point in a Keelstate cluster and is no file. "
                    + "Start the job with state.backend.type: keelstate." + inCode);
        }
        return new IOException(path + " names a mark in a Keelstate cluster and is no file. Restore this checkpoint with "
                + "state.backend.type: keelstate, and take a savepoint to change the backend. "
                + "With State V2, it must be of --type native." + inCode);
    }

    @Override
    public FileStatus getFileStatus(Path path) throws IOException {
        throw noFile(path);
    }

    @Override
    public BlockLocation[] getFileBlockLocations(FileStatus file, long start, long length) throws IOException {
        throw noFile(file.getPath());
    }

    @Override
    public FSDataInputStream open(Path path, int bufferSize) throws IOException {
        throw noFile(path);
    }

    @Override
    public FSDataInputStream open(Path path) throws IOException {
        throw noFile(path);
    }

    @Override
    public FileStatus[] listStatus(Path path) throws IOException {
        throw noFile(path);
    }

    @Override
    public boolean mkdirs(Path path) throws IOException {
        throw noFile(path);
    }

    @Override
    public FSDataOutputStream create(Path path, WriteMode mode) throws IOException {
        throw noFile(path);
    }

    @Override
    public boolean rename(Path from, Path to) throws IOException {
        throw noFile(from);
    }

    @Override
    public Path getWorkingDirectory() {
        return new Path(ROOT);
    }

    @Override
    public Path getHomeDirectory() {
        return new Path(ROOT);
    }

    @Override
    public URI getUri() {
        return ROOT;
    }

    @Override
    public boolean isDistributedFS() {
        return true;
    }
}
