package io.keelstate.flink.conformance;

import java.io.IOException;
import java.util.EnumSet;
import java.util.Set;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.configuration.ReadableConfig;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.state.AbstractKeyedStateBackend;
import org.apache.flink.runtime.state.AsyncKeyedStateBackend;
import org.apache.flink.runtime.state.StateBackend;
import org.apache.flink.runtime.state.hashmap.HashMapStateBackend;

/**
 * Stands in for the backend that a test has asked for, and notes which one kept the keyed state. It extends the heap
 * backend because Flink's loader expects that class from its factory.
 */
public final class Substitute extends HashMapStateBackend {
    private static final long serialVersionUID = 1L;

    @GuardedBy("Substitute.class")
    private static final Set<Backend> USED = EnumSet.noneOf(Backend.class);
    private static volatile Backend insteadOfRocksDb = Backend.CACHE_4_KB;
    private static volatile Backend insteadOfHeap = Backend.CACHE_16_MB;

    private final Backend choice;
    private final StateBackend backend;

    private Substitute(Backend choice, ReadableConfig config, ClassLoader classLoader) {
        this.choice = choice;
        backend = choice.create(config, classLoader);
    }

    public static Substitute forRocksDb(ReadableConfig config, ClassLoader classLoader) {
        return new Substitute(insteadOfRocksDb, config, classLoader);
    }

    public static Substitute forHeap(ReadableConfig config, ClassLoader classLoader) {
        return new Substitute(insteadOfHeap, config, classLoader);
    }

    /** It holds for all later jobs in this JVM. */
    static void use(Backend forRocksDb, Backend forHeap) {
        insteadOfRocksDb = forRocksDb;
        insteadOfHeap = forHeap;
    }

    /** The backends that have kept keyed state since the last call. */
    static synchronized Set<Backend> takeUsed() {
        Set<Backend> used = Set.copyOf(USED);
        USED.clear();
        return used;
    }

    private static synchronized void note(Backend used) {
        USED.add(used);
    }

    @Override
    public HashMapStateBackend configure(ReadableConfig config, ClassLoader classLoader) {
        return this;
    }

    @Override
    public <K> AbstractKeyedStateBackend<K> createKeyedStateBackend(KeyedStateBackendParameters<K> task)
            throws IOException {
        note(choice);
        try {
            return (AbstractKeyedStateBackend<K>) backend.createKeyedStateBackend(task);
        } catch (Exception e) {
            throw new IOException(e);
        }
    }

    @Override
    public <K> AsyncKeyedStateBackend<K> createAsyncKeyedStateBackend(KeyedStateBackendParameters<K> task)
            throws Exception {
        note(choice);
        return backend.createAsyncKeyedStateBackend(task);
    }

    @Override
    public boolean supportsAsyncKeyedStateBackend() {
        return backend.supportsAsyncKeyedStateBackend();
    }

    @Override
    public boolean useManagedMemory() {
        return backend.useManagedMemory();
    }

    @Override
    public boolean supportsSavepointFormat(SavepointFormatType format) {
        return backend.supportsSavepointFormat(format);
    }
}
