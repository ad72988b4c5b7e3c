package io.keelstate.flink.internal.disk;

import java.io.File;
import java.io.IOException;
import java.nio.channels.FileChannel;
import java.nio.channels.OverlappingFileLockException;
import java.nio.file.DirectoryIteratorException;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.flink.util.FileUtils;
import org.apache.flink.util.IOUtils;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * The directory of one copy. Its process holds a lock on a file beside it, so others can tell when that has died.
 * See docs/formats/flink-state.md.
 */
final class Scratch {
    private static final Logger LOG = LoggerFactory.getLogger(Scratch.class);
    private static final String PREFIX = "keelstate-disk-";
    private static final String LOCK = ".lock";
    /** The lock files that this process has open. Opening and closing one again would release its lock. */
    private static final Set<String> OPEN = ConcurrentHashMap.newKeySet();

    final Path dir;
    private final Path lockFile;
    private final FileChannel lock;

    private Scratch(Path lockFile, FileChannel lock) {
        this.lockFile = lockFile;
        this.lock = lock;
        String name = lockFile.getFileName().toString();
        dir = lockFile.resolveSibling(name.substring(0, name.length() - LOCK.length()));
    }

    static Scratch create(Path parent) throws IOException {
        while (true) {
            Path lockFile = parent.resolve(PREFIX + UUID.randomUUID() + LOCK);
            Scratch scratch = open(lockFile, StandardOpenOption.CREATE_NEW);
            try {
                scratch.lock.lock();
                if (Files.exists(lockFile)) { // else another process has found it before it was locked
                    Files.createDirectory(scratch.dir);
                    return scratch;
                }
            } catch (IOException | RuntimeException e) {
                scratch.delete();
                throw e;
            }
            scratch.delete();
        }
    }

    private static Scratch open(Path lockFile, StandardOpenOption how) throws IOException {
        if (!OPEN.add(lockFile.getFileName().toString())) {
            throw new OverlappingFileLockException();
        }
        try {
            return new Scratch(lockFile,
                    FileChannel.open(lockFile, how, StandardOpenOption.WRITE, LinkOption.NOFOLLOW_LINKS));
        } catch (IOException | RuntimeException e) {
            OPEN.remove(lockFile.getFileName().toString());
            throw e;
        }
    }

    /** Deletes the directories of processes that have died. */
    static void deleteAbandoned(Path parent) {
        try (DirectoryStream<Path> lockFiles = Files.newDirectoryStream(parent, PREFIX + "????????-????-*" + LOCK)) {
            lockFiles.forEach(Scratch::deleteIfAbandoned);
        } catch (IOException | DirectoryIteratorException e) {
            LOG.debug("Could not look for abandoned disk tiers in {}.", parent, e);
        }
    }

    private static void deleteIfAbandoned(Path lockFile) {
        try {
            Scratch other = open(lockFile, StandardOpenOption.WRITE);
            try {
                if (other.lock.tryLock() != null) {
                    LOG.info("Deleting {}, a disk tier that an earlier task has left behind.", other.dir);
                    other.deleteFiles();
                }
            } finally {
                other.unlock();
            }
        } catch (IOException | OverlappingFileLockException e) {
            LOG.debug("{} is in use, or another user's.", lockFile, e);
        }
    }

    long bytes() {
        File[] files = dir.toFile().listFiles();
        long bytes = 0;
        for (int i = 0; files != null && i < files.length; i++) {
            bytes += files[i].length();
        }
        return bytes;
    }

    /** A restart of the task should not wait for it, since it takes longer the more state there is. */
    void deleteLater() {
        Thread deleter = new Thread(this::delete, "Keelstate deletes " + dir.getFileName());
        deleter.setDaemon(false); // a program that ends with its job leaves nothing behind
        deleter.start();
    }

    /** If that fails, the lock file stays, and the next task tries again. */
    void delete() {
        try {
            deleteFiles();
        } catch (IOException e) {
            LOG.warn("Could not delete the disk tier's directory {}: {}", dir, e.toString());
        } finally {
            unlock();
        }
    }

    private void deleteFiles() throws IOException {
        if (Files.isDirectory(dir, LinkOption.NOFOLLOW_LINKS)) {
            FileUtils.deleteDirectory(dir.toFile());
        }
        Files.deleteIfExists(lockFile);
    }

    private void unlock() {
        IOUtils.closeQuietly(lock);
        OPEN.remove(lockFile.getFileName().toString());
    }
}
