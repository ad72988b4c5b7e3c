package io.keelstate.flink.internal.disk;

import io.keelstate.flink.KeelstateOptions;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.WeakHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BiFunction;
import javax.annotation.Nullable;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.annotation.VisibleForTesting;
import org.apache.flink.configuration.ClusterOptions;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.runtime.execution.Environment;
import org.apache.flink.runtime.memory.MemoryManager;

/** Opens a task's disks in its directory and its slot's managed memory, and says why that fails. */
final class SlotDisks implements Disk.Opener {
    /** Less is not worth a disk. */
    private static final long LEAST_BYTES = 256 << 10;
    /** What stays free on the file system: a twentieth of it, but no more than this. */
    private static final long MAX_RESERVE = 1L << 30;
    private static final String CHOOSE_ANOTHER = "name another in " + KeelstateOptions.DISK_DIRECTORIES.key()
            + ", which overrides Flink's own directories.";
    private static final AtomicInteger TURN = new AtomicInteger();
    @GuardedBy("SlotDisks.class")
    private static final Map<MemoryManager, AtomicLong> SLOT_BYTES = new WeakHashMap<>();

    /** Tests put failures into the disks of a directory with it. */
    @VisibleForTesting
    static volatile BiFunction<Path, Disk, Disk> wrapper = (directory, disk) -> disk;

    private final long size;
    private final Warnings warnings;
    private final MemoryManager memory;
    private final double managedFraction;
    /** The first one is in use. The tier's lock guards their order. */
    private final List<Path> directories = new ArrayList<>();

    SlotDisks(DiskSettings settings, Environment env, double managedFraction, Warnings warnings) {
        size = settings.bytes();
        this.warnings = warnings;
        memory = env.getMemoryManager();
        this.managedFraction = managedFraction;
        (settings.directories().isEmpty() ? temporary(env) : settings.directories())
                .forEach(name -> directories.add(Path.of(name).toAbsolutePath()));
        Collections.rotate(directories, -TURN.getAndIncrement()); // tasks take the directories in turns
    }

    /** Not the TaskManager's own working directory, since its successor would not look there for what it has left. */
    private static List<String> temporary(Environment env) {
        return env.getTaskManagerInfo().getConfiguration()
                .getOptional(ClusterOptions.TASK_MANAGER_PROCESS_WORKING_DIR_BASE).map(List::of)
                .orElseGet(() -> Arrays.asList(env.getTaskManagerInfo().getTmpDirectories()));
    }

    AtomicLong slotBytes() {
        synchronized (SlotDisks.class) {
            return SLOT_BYTES.computeIfAbsent(memory, slot -> new AtomicLong());
        }
    }

    private Path directory() {
        return directories.get(0);
    }

    @Override
    public void check() throws Unusable {
        if (size == 0) {
            throw new Unusable(Status.SWITCHED_OFF, KeelstateOptions.DISK_SIZE.key() + " is 0.", null);
        }
        if (managedFraction <= 0 || memory.getMemorySize() == 0) {
            throw noMemory("The slot has no managed memory for its state backend", null);
        }
        List<Unusable> troubles = directories.stream().map(this::troubleOf).toList();
        int usable = troubles.indexOf(null);
        if (usable < 0) {
            throw troubles.get(0);
        }
        troubles.stream().filter(Objects::nonNull).forEach(warnings::skipped);
        Collections.rotate(directories, -usable);
    }

    @Nullable
    private Unusable troubleOf(Path directory) {
        if (!Files.exists(directory)) {
            return new Unusable(Status.NO_DIRECTORY,
                    directory + " is missing. Create it on every TaskManager, or " + CHOOSE_ANOTHER, null);
        } else if (!Files.isDirectory(directory)) {
            return new Unusable(Status.NO_DIRECTORY, directory + " is a file. Replace it, or " + CHOOSE_ANOTHER, null);
        } else if (!Files.isWritable(directory)) {
            return new Unusable(Status.READ_ONLY,
                    directory + " is read-only. Let Flink's user write there, or " + CHOOSE_ANOTHER, null);
        }
        long limit = limit(directory, slotBytes().get());
        return limit < LEAST_BYTES ? full(directory, limit) : null;
    }

    private static Unusable noMemory(String what, @Nullable Throwable cause) {
        return new Unusable(Status.NO_MANAGED_MEMORY, what + ". Raise "
                + TaskManagerOptions.MANAGED_MEMORY_FRACTION.key() + " or "
                + TaskManagerOptions.MANAGED_MEMORY_SIZE.key() + ", and keep STATE_BACKEND in "
                + TaskManagerOptions.MANAGED_MEMORY_CONSUMER_WEIGHTS.key() + ".", cause);
    }

    @Override
    public Unusable full(long limit) {
        return full(directory(), limit);
    }

    private Unusable full(Path directory, long limit) {
        return new Unusable(Status.FULL, limit < size
                ? "The file system of " + directory + " has too little room for the state. Free some, or "
                        + CHOOSE_ANOTHER
                : "The state does not fit " + KeelstateOptions.DISK_SIZE.key() + ", which is " + new MemorySize(size)
                        + " for each slot. Leave it unset, or allow three times the state of a slot; keelctl job list "
                        + "shows that of the whole job.", null);
    }

    @Override
    public void tidy() {
        directories.forEach(Scratch::deleteAbandoned);
    }

    @Override
    public long limit(long used) {
        return limit(directory(), used);
    }

    private long limit(Path directory, long used) {
        File volume = directory.toFile();
        long reserve = Math.min(volume.getTotalSpace() / 20, MAX_RESERVE);
        return Math.max(0, Math.min(size, used + volume.getUsableSpace() - reserve));
    }

    @Override
    public Disk open() throws Unusable {
        tidy();
        check();
        Scratch scratch;
        try {
            scratch = Scratch.create(directory());
        } catch (IOException | RuntimeException e) {
            throw explain(e);
        }
        try {
            return wrapper.apply(directory(),
                    RocksDisk.open(scratch, limit(slotBytes().get()), memory, managedFraction));
        } catch (LinkageError e) {
            scratch.delete();
            throw new Unusable(Status.NO_LIBRARY, "RocksDB could not be loaded: " + e + ". Flink's distribution has "
                    + "it. Elsewhere, put flink-statebackend-rocksdb on the class path.", e);
        } catch (IOException | RuntimeException e) {
            scratch.delete();
            throw explain(e);
        } catch (Exception e) {
            scratch.delete();
            throw noMemory("The slot's managed memory could not be reserved: " + e.getMessage(), e);
        }
    }

    @Override
    public Unusable explain(Throwable failure) {
        Unusable trouble = troubleOf(directory());
        if (trouble != null) {
            return trouble;
        }
        return String.valueOf(failure.getMessage()).matches("(?s).*(No space left|quota exceeded).*") ? full(0)
                : new Unusable(Status.DAMAGED, "Its files in " + directory() + " have failed: " + failure
                        + ". No state is lost, and the task makes a new copy. Check that disk.", failure);
    }
}
