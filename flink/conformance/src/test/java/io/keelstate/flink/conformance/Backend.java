package io.keelstate.flink.conformance;

import io.keelstate.client.testing.LocalCluster;
import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.KeelstateStateBackendFactory;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.runtime.state.StateBackend;
import org.apache.flink.state.rocksdb.EmbeddedRocksDBStateBackend;

/** What a case can run on. */
enum Backend {
    CACHE_4_KB, CACHE_16_MB, ROCKSDB;

    StateBackend create(ReadableConfig job, ClassLoader classLoader) {
        if (this == ROCKSDB) {
            return new EmbeddedRocksDBStateBackend().configure(job, classLoader);
        }
        Configuration config = new Configuration().set(KeelstateOptions.ENDPOINTS, LocalCluster.shared().endpoints())
                .set(KeelstateOptions.CACHE_SIZE, MemorySize.parse(this == CACHE_4_KB ? "4kb" : "16mb"));
        if (System.getenv().getOrDefault("DISK_TIER", "").isEmpty()) { // with it, few answers would come late
            config.set(KeelstateOptions.DISK_SIZE, MemorySize.ZERO);
        }
        return new KeelstateStateBackendFactory().createFromConfig(config, classLoader);
    }
}
