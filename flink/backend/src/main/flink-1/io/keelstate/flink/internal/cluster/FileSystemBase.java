package io.keelstate.flink.internal.cluster;

import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.FileSystemKind;

/** What only Flink 1.20 asks of a file system. */
abstract class FileSystemBase extends FileSystem {
    @Override
    @SuppressWarnings("deprecation")
    public FileSystemKind getKind() {
        return FileSystemKind.OBJECT_STORE;
    }
}
