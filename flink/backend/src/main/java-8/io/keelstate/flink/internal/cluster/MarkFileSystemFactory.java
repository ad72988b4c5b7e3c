package io.keelstate.flink.internal.cluster;

import io.keelstate.flink.internal.JarCheck;
import io.keelstate.flink.internal.JavaCheck;
import java.net.URI;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.FileSystemFactory;
import org.slf4j.LoggerFactory;

/** Registers {@link MarkFileSystem}. Flink finds it as a service in lib/. */
public final class MarkFileSystemFactory implements FileSystemFactory {
    @Override
    public String getScheme() {
        return MarkFileSystem.SCHEME;
    }

    /** A JobManager may clean up after a job that it has never run, so it needs the cluster from its own configuration. */
    @Override
    public void configure(Configuration config) {
        try {
            JavaCheck.run();
            JarCheck.run();
            MarkFileSystem.configure(config);
        } catch (RuntimeException e) { // it must not stop a Flink cluster whose other jobs have other backends
            LoggerFactory.getLogger(MarkFileSystemFactory.class).warn("Ignoring the settings of Keelstate: {}", e.getMessage());
        }
    }

    @Override
    public FileSystem create(URI uri) {
        JavaCheck.run();
        return MarkFileSystem.instance();
    }
}
