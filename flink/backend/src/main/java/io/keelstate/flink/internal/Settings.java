package io.keelstate.flink.internal;

import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.cluster.Target;
import io.keelstate.flink.internal.disk.DiskSettings;
import java.io.File;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Collectors;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.ConfigOptions;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.configuration.StateChangelogOptions;

/** The checked settings of a backend. */
public record Settings(Target target, String keyspace, String application, Optional<Long> cacheBytes, long writeBufferBytes,
        boolean warmUp, Optional<Duration> ttlSweepInterval, boolean takesResumePoints, long resumePointBytes,
        DiskSettings disk, boolean writeBufferGrows) {
    /** Flink keeps a file of its metadata in one array. */
    private static final MemorySize MAX_RESUME_POINT = MemorySize.ofMebiBytes(1024);
    private static final String PREFIX = "state.backend.keelstate.";
    private static final ConfigOption<String> ROCKSDB_DIRECTORIES =
            ConfigOptions.key("state.backend.rocksdb.localdir").stringType().noDefaultValue();
    private static final List<ConfigOption<?>> OPTIONS = List.of(KeelstateOptions.ENDPOINTS, KeelstateOptions.TLS_DIR,
            KeelstateOptions.KEYSPACE, KeelstateOptions.APPLICATION, KeelstateOptions.TIMEOUT, KeelstateOptions.CACHE_SIZE,
            KeelstateOptions.WRITE_BUFFER_SIZE, KeelstateOptions.WARM_UP, KeelstateOptions.TTL_SWEEP_INTERVAL,
            KeelstateOptions.RESUME_POINTS_INTERVAL, KeelstateOptions.RESUME_POINTS_KEEP,
            KeelstateOptions.RESUME_POINTS_EXPIRY, KeelstateOptions.RESUME_POINTS_MAX_SIZE,
            KeelstateOptions.DISK_DIRECTORIES, KeelstateOptions.DISK_SIZE);

    /** Copies the backend's options. A misspelt one is an error, since its default would apply unnoticed. */
    public static Configuration optionsOf(ReadableConfig config) {
        if (config.get(StateChangelogOptions.ENABLE_STATE_CHANGE_LOG)) {
            throw new IllegalConfigurationException("The Keelstate state backend logs changes itself. Set "
                    + StateChangelogOptions.ENABLE_STATE_CHANGE_LOG.key() + " to false.");
        }
        Set<String> known = OPTIONS.stream().map(ConfigOption::key).collect(Collectors.toCollection(TreeSet::new));
        for (String key : config.toMap().keySet()) {
            if (key.startsWith(PREFIX) && !known.contains(key)) {
                throw new IllegalConfigurationException("There is no setting " + key + ". The settings are " + known + ".");
            }
        }
        requireUnit(config, KeelstateOptions.CACHE_SIZE, "mb");
        requireUnit(config, KeelstateOptions.WRITE_BUFFER_SIZE, "mb");
        requireUnit(config, KeelstateOptions.TIMEOUT, "s");
        requireUnit(config, KeelstateOptions.TTL_SWEEP_INTERVAL, "s");
        requireUnit(config, KeelstateOptions.RESUME_POINTS_INTERVAL, "s");
        requireUnit(config, KeelstateOptions.RESUME_POINTS_EXPIRY, "d");
        requireUnit(config, KeelstateOptions.RESUME_POINTS_MAX_SIZE, "mb");
        requireUnit(config, KeelstateOptions.DISK_SIZE, "gb");
        Configuration options = new Configuration();
        // A job that moves here keeps the disks that it had.
        config.getOptional(ROCKSDB_DIRECTORIES).ifPresent(value -> options.set(ROCKSDB_DIRECTORIES, value));
        OPTIONS.forEach(option -> copy(option, config, options));
        return options;
    }

    /** Flink would take a bare number as bytes or milliseconds, which is seldom meant. */
    private static void requireUnit(ReadableConfig config, ConfigOption<?> option, String likely) {
        String value = config.toMap().getOrDefault(option.key(), "").strip();
        if (value.matches("[1-9]\\d*")) {
            throw new IllegalConfigurationException(option.key() + " has no unit. Add one, as in \"" + value + " " + likely + "\".");
        } else if (likely.endsWith("b") && value.matches("-.*|\\d*[.,]\\d.*")) {
            throw new IllegalConfigurationException(option.key() + " is \"" + value + "\". Give a whole number that is "
                    + "not negative, as in \"1500 mb\", or leave it unset for its default.");
        }
    }

    private static <T> void copy(ConfigOption<T> option, ReadableConfig from, Configuration to) {
        from.getOptional(option).ifPresent(value -> to.set(option, value));
    }

    public static Settings of(ReadableConfig config) {
        Optional<Long> cacheBytes = config.getOptional(KeelstateOptions.CACHE_SIZE).map(MemorySize::getBytes);
        Optional<Duration> sweeps = config.getOptional(KeelstateOptions.TTL_SWEEP_INTERVAL);
        long writeBufferBytes = config.get(KeelstateOptions.WRITE_BUFFER_SIZE).getBytes();
        requirePositive(KeelstateOptions.CACHE_SIZE, cacheBytes.orElse(1L));
        requirePositive(KeelstateOptions.WRITE_BUFFER_SIZE, writeBufferBytes);
        requirePositive(KeelstateOptions.TTL_SWEEP_INTERVAL, sweeps.map(Duration::toMillis).orElse(1L));
        requirePositive(KeelstateOptions.TIMEOUT, config.get(KeelstateOptions.TIMEOUT).toMillis());
        requirePositive(KeelstateOptions.RESUME_POINTS_EXPIRY,
                config.get(KeelstateOptions.RESUME_POINTS_EXPIRY).toMillis());
        MemorySize point = config.get(KeelstateOptions.RESUME_POINTS_MAX_SIZE);
        if (point.getBytes() == 0 || point.compareTo(MAX_RESUME_POINT) > 0) {
            throw new IllegalConfigurationException(KeelstateOptions.RESUME_POINTS_MAX_SIZE.key()
                    + " must be above zero, and at most " + MAX_RESUME_POINT + ".");
        }
        return new Settings(Target.of(config), config.get(KeelstateOptions.KEYSPACE), config.get(KeelstateOptions.APPLICATION),
                cacheBytes, writeBufferBytes, config.get(KeelstateOptions.WARM_UP), sweeps,
                config.get(KeelstateOptions.RESUME_POINTS_KEEP) != 0, point.getBytes(), diskOf(config),
                config.getOptional(KeelstateOptions.WRITE_BUFFER_SIZE).isEmpty());
    }

    private static DiskSettings diskOf(ReadableConfig config) {
        List<String> lists = config.getOptional(KeelstateOptions.DISK_DIRECTORIES)
                .orElseGet(() -> List.of(config.getOptional(ROCKSDB_DIRECTORIES).orElse("")
                        .split("(?<!file)" + File.pathSeparator)));
        List<String> directories = lists.stream().flatMap(list -> Arrays.stream(list.split(",")))
                .map(name -> name.strip().replaceFirst("^file:/+", "/")).filter(name -> !name.isEmpty()).toList();
        return new DiskSettings(directories,
                config.getOptional(KeelstateOptions.DISK_SIZE).map(MemorySize::getBytes).orElse(Long.MAX_VALUE));
    }

    private static void requirePositive(ConfigOption<?> option, long value) {
        if (value <= 0) {
            throw new IllegalConfigurationException(option.key() + " must be above zero.");
        }
    }
}
