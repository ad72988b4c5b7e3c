package io.keelstate.flink.internal;

import java.io.IOException;
import java.util.Map;
import java.util.Objects;
import javax.annotation.Nullable;
import org.apache.flink.configuration.CheckpointingOptions;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.core.fs.Path;
import org.apache.flink.runtime.execution.Environment;
import org.apache.flink.runtime.state.CheckpointStorage;
import org.apache.flink.runtime.state.CheckpointStorageLoader;
import org.apache.flink.runtime.state.hashmap.HashMapStateBackend;
import org.apache.flink.runtime.state.storage.FileSystemCheckpointStorage;
import org.apache.flink.runtime.state.storage.JobManagerCheckpointStorage;
import org.apache.flink.streaming.api.graph.StreamConfig;
import org.apache.flink.util.DynamicCodeLoadingException;

/**
 * Finds what a job has asked for and Flink 1.20 has kept from the backend. Flink ignores an object that is given to
 * {@code setCheckpointStorage} if the backend is a storage itself, and shows a backend from {@code setStateBackend}
 * only the cluster's settings. Checkpoints would go elsewhere, or stay in the JobManager's memory. Only a task sees
 * both sides.
 */
final class HiddenSettings {
    private static final ConfigOption<String> SAVEPOINTS = CheckpointingOptions.SAVEPOINT_DIRECTORY;
    private static final String IN_CODE = "Flink does not pass a job's settings to a backend from env.setStateBackend. "
            + "Remove that call and set state.backend.type: keelstate, or make it the job's last setting and pass "
            + "env.getConfiguration() to the backend's configure().";

    private HiddenSettings() {}

    /**
     * Flink's client copies the cluster's settings into a job's. So what equals those is not the job's wish, and its
     * code may override it.
     *
     * @param known the settings that the backend has
     */
    static void refuse(Environment task, Configuration known) throws IOException {
        Configuration job = task.getJobConfiguration();
        Configuration cluster = task.getTaskManagerInfo().getConfiguration();
        Map<String, String> values = known.toMap();
        Settings.optionsOf(job).toMap().forEach((key, value) -> {
            if (!value.equals(values.get(key)) && !value.equals(Settings.optionsOf(cluster).toMap().get(key))) {
                throw ignored(key, value, values.get(key));
            }
        });
        ClassLoader classLoader = task.getUserCodeClassLoader().asClassLoader();
        StreamConfig code = new StreamConfig(task.getTaskConfiguration());
        boolean backendInCode = code.getStateBackend(classLoader) != null;
        String savepoints = job.get(SAVEPOINTS);
        if (backendInCode && savepoints != null && !savepoints.equals(known.get(SAVEPOINTS))
                && !savepoints.equals(cluster.get(SAVEPOINTS))) {
            throw ignored(SAVEPOINTS.key(), savepoints, known.get(SAVEPOINTS));
        }
        CheckpointStorage storageInCode = code.getCheckpointStorage(classLoader);
        if (storageInCode == null && !backendInCode) {
            return;
        }
        CheckpointStorage wanted = load(storageInCode, job, known, classLoader);
        CheckpointStorage used = load(null, known, known, classLoader);
        if (!serves(used, wanted) && !(backendInCode && serves(load(null, cluster, cluster, classLoader), wanted))) {
            throw new IllegalConfigurationException("The job asks for checkpoints in " + describe(wanted)
                    + ", but with the Keelstate state backend they would go to " + describe(used)
                    + ", because it takes the checkpoint storage from the configuration. " + remedy(wanted)
                    + (backendInCode ? " " + IN_CODE : ""));
        }
    }

    private static IllegalConfigurationException ignored(String key, String wanted, @Nullable String used) {
        return new IllegalConfigurationException("The job's " + key + " would be ignored: it is " + wanted
                + ", and the backend has " + Objects.toString(used, "the default") + ". " + IN_CODE);
    }

    private static CheckpointStorage load(@Nullable CheckpointStorage inCode, Configuration job, Configuration rest,
            ClassLoader classLoader) throws IOException {
        try {
            return CheckpointStorageLoader.load(inCode, new HashMapStateBackend(), job, rest, classLoader, null);
        } catch (DynamicCodeLoadingException e) {
            throw new IOException("Could not load the job's checkpoint storage. " + e.getMessage(), e);
        }
    }

    private static boolean serves(CheckpointStorage used, CheckpointStorage wanted) {
        if (directoryOf(wanted) != null && !Objects.equals(directoryOf(wanted), directoryOf(used))) {
            return false;
        } else if (wanted instanceof JobManagerCheckpointStorage memory) {
            return !(used instanceof JobManagerCheckpointStorage other)
                    || other.getMaxStateSize() >= memory.getMaxStateSize();
        }
        return used.getClass() == wanted.getClass();
    }

    @Nullable
    private static Path directoryOf(CheckpointStorage storage) {
        return storage instanceof FileSystemCheckpointStorage files ? files.getCheckpointPath()
                : storage instanceof JobManagerCheckpointStorage memory ? memory.getCheckpointPath() : null;
    }

    private static String describe(CheckpointStorage storage) {
        if (storage instanceof JobManagerCheckpointStorage memory) {
            return "the JobManager's memory (up to " + memory.getMaxStateSize() + " bytes a state)";
        }
        return storage.getClass() == FileSystemCheckpointStorage.class ? String.valueOf(directoryOf(storage))
                : storage.getClass().getName();
    }

    private static String remedy(CheckpointStorage wanted) {
        String start = "Set " + CheckpointingOptions.CHECKPOINT_STORAGE.key() + " to ";
        if (wanted.getClass() == FileSystemCheckpointStorage.class || wanted instanceof JobManagerCheckpointStorage) {
            return start + "filesystem and " + CheckpointingOptions.CHECKPOINTS_DIRECTORY.key() + " to "
                    + Objects.toString(directoryOf(wanted), "a directory") + ".";
        }
        return start + "the class of a CheckpointStorageFactory that creates it.";
    }
}
