package io.keelstate.flink;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.internal.disk.FailingDisks;
import java.time.Duration;
import java.util.List;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.StateBackendOptions;

/** How much of the state a test's backend has in its cache. */
public enum CacheMode {
    WARM("64mb", true),
    /** Nothing is read ahead after a restore. */
    COLD("64mb", false),
    /** No row stays beyond the call that uses it, and there is no disk tier. */
    NONE("1b", false),
    /** A few rows stay, and there is no disk tier. */
    TINY("8kb", true),
    /** Hardly a row stays, and the disk tier fills in pages of one row. */
    DISK("1kb", true),
    /** The same, until the disk runs full or breaks. */
    FAILING_DISK("1kb", true);

    private final String size;
    private final boolean warmUp;

    CacheMode(String size, boolean warmUp) {
        this.size = size;
        this.warmUp = warmUp;
    }

    public Configuration config(LocalCluster cluster) {
        Configuration config = new Configuration();
        config.set(StateBackendOptions.STATE_BACKEND, "keelstate");
        config.set(KeelstateOptions.ENDPOINTS, cluster.endpoints());
        config.set(KeelstateOptions.CACHE_SIZE, MemorySize.parse(size));
        config.set(KeelstateOptions.WARM_UP, warmUp);
        config.set(KeelstateOptions.TTL_SWEEP_INTERVAL, Duration.ofHours(1));
        if (this == NONE || this == TINY) {
            config.set(KeelstateOptions.DISK_SIZE, MemorySize.ZERO);
        } else if (this == FAILING_DISK) {
            config.set(KeelstateOptions.DISK_DIRECTORIES, List.of(FailingDisks.DIRECTORY.toString()));
        }
        return config;
    }

    public KeelstateStateBackend backend() {
        return new KeelstateStateBackend().configure(config(LocalCluster.shared()), getClass().getClassLoader());
    }
}
