package io.keelstate.flink;

import java.time.Duration;
import java.util.List;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.ConfigOptions;
import org.apache.flink.configuration.MemorySize;

/** The settings of the Keelstate state backend. */
public final class KeelstateOptions {
    public static final ConfigOption<List<String>> ENDPOINTS = key("endpoints").stringType().asList().noDefaultValue()
            .withDescription("The gRPC addresses of some nodes of the cluster, as host:port.");

    public static final ConfigOption<String> TLS_DIR = key("tls-dir").stringType().noDefaultValue()
            .withDescription("A directory from keelctl certs client. Without it the connection is plain.");

    public static final ConfigOption<String> KEYSPACE = key("keyspace").stringType().defaultValue("flink")
            .withDescription("The keyspace, which decides the role that the job needs.");

    public static final ConfigOption<String> APPLICATION = key("application").stringType().defaultValue("jobs")
            .withDescription("The name of the branched state that holds the job's state. Jobs may share one.");

    public static final ConfigOption<Duration> TIMEOUT = key("timeout").durationType().defaultValue(Duration.ofMinutes(1))
            .withDescription("How long a read or write is retried before the task fails.");

    public static final ConfigOption<MemorySize> CACHE_SIZE = key("cache-size").memoryType().noDefaultValue()
            .withDescription("The Java heap for the caches of one task slot. The default is the slot's managed memory, "
                    + "but at most 40 % of its part of the heap.");

    public static final ConfigOption<MemorySize> WRITE_BUFFER_SIZE = key("write-buffer-size").memoryType()
            .defaultValue(MemorySize.ofMebiBytes(32))
            .withDescription("The memory for changes that an operator's subtask keeps before it writes them. A checkpoint waits for these.");

    public static final ConfigOption<List<String>> DISK_DIRECTORIES = key("disk.directories").stringType().asList()
            .noDefaultValue()
            .withDescription("Directories of the TaskManager for the disk tier. The default is where RocksDB would "
                    + "keep its files.");

    public static final ConfigOption<MemorySize> DISK_SIZE = key("disk.size").memoryType().noDefaultValue()
            .withDescription("The disk for the disk tiers of one task slot. The default is all that is free but a "
                    + "reserve. 0 switches the tier off.");

    public static final ConfigOption<Boolean> WARM_UP = key("warm-up").booleanType().defaultValue(true)
            .withDescription("Whether a restored task fills its cache in the background.");

    public static final ConfigOption<Duration> TTL_SWEEP_INTERVAL = key("ttl-sweep-interval").durationType().noDefaultValue()
            .withDescription("The pause between sweeps for expired state. The default is half of the TTL, and at least 10 s.");

    public static final ConfigOption<Duration> RESUME_POINTS_INTERVAL = key("resume-points.interval").durationType()
            .defaultValue(Duration.ofMinutes(1))
            .withDescription("About how often a completed checkpoint is kept in the cluster as a resume point.");

    public static final ConfigOption<Integer> RESUME_POINTS_KEEP = key("resume-points.keep").intType().defaultValue(2)
            .withDescription("How many resume points the job keeps. Each keeps a version of the state. 0 takes none.");

    public static final ConfigOption<Duration> RESUME_POINTS_EXPIRY = key("resume-points.expiry").durationType()
            .defaultValue(Duration.ofDays(7))
            .withDescription("How long the cluster keeps the job's resume points after the job has stopped.");

    public static final ConfigOption<MemorySize> RESUME_POINTS_MAX_SIZE = key("resume-points.max-size").memoryType()
            .defaultValue(MemorySize.ofMebiBytes(64))
            .withDescription("The most operator state and records in flight that a resume point copies.");

    private KeelstateOptions() {}

    private static ConfigOptions.OptionBuilder key(String name) {
        return ConfigOptions.key("state.backend.keelstate." + name);
    }
}
