package org.apache.flink.state.rocksdb;

import io.keelstate.flink.conformance.Substitute;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.runtime.state.StateBackend;
import org.apache.flink.runtime.state.StateBackendFactory;

/** It hides Flink's class of this name, so that a test that asks for "rocksdb" gets the backend under test. */
public class EmbeddedRocksDBStateBackendFactory implements StateBackendFactory<StateBackend> {
    @Override
    public StateBackend createFromConfig(ReadableConfig config, ClassLoader classLoader) {
        return Substitute.forRocksDb(config, classLoader);
    }
}
