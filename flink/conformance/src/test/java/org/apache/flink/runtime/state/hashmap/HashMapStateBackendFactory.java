package org.apache.flink.runtime.state.hashmap;

import io.keelstate.flink.conformance.Substitute;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.runtime.state.StateBackendFactory;

/** It hides Flink's class of this name, so that a test that asks for the default gets the backend under test. */
public class HashMapStateBackendFactory implements StateBackendFactory<HashMapStateBackend> {
    @Override
    public HashMapStateBackend createFromConfig(ReadableConfig config, ClassLoader classLoader) {
        return Substitute.forHeap(config, classLoader);
    }
}
