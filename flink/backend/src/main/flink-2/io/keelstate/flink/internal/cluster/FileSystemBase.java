package io.keelstate.flink.internal.cluster;

import org.apache.flink.core.fs.FileSystem;

/** Flink 2 asks no more of a file system than {@link MarkFileSystem} has. */
abstract class FileSystemBase extends FileSystem {}
