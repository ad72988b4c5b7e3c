package io.keelstate.flink.internal;

import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.cache.MemoryPool;
import java.util.HashMap;
import java.util.Map;
import java.util.WeakHashMap;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.configuration.TaskManagerOptions;
import org.apache.flink.runtime.execution.Environment;
import org.apache.flink.runtime.memory.MemoryManager;

/** Finds the memory pool of a task's slot. */
final class SlotMemory {
    /** The caches are on the heap, which Flink does not size for them. */
    private static final double DEFAULT_HEAP_SHARE = 0.4;

    /** By the slot's memory manager, then by size. */
    @GuardedBy("SlotMemory.class")
    private static final Map<MemoryManager, Map<Long, MemoryPool>> POOLS = new WeakHashMap<>();

    private SlotMemory() {}

    static synchronized MemoryPool poolOf(Environment env, double managedFraction, Settings settings) {
        int slots = env.getTaskManagerInfo().getConfiguration().get(TaskManagerOptions.NUM_TASK_SLOTS);
        long heap = Runtime.getRuntime().maxMemory() / Math.max(1, slots);
        long managed = managedFraction > 0 ? env.getMemoryManager().computeMemorySize(managedFraction) : 0;
        long bytes = settings.cacheBytes().orElse(Math.min(managed > 0 ? managed : Long.MAX_VALUE, (long) (heap * DEFAULT_HEAP_SHARE)));
        if (bytes >= heap) {
            throw new IllegalConfigurationException(KeelstateOptions.CACHE_SIZE.key() + " is "
                    + new MemorySize(bytes).toHumanReadableString() + ", but each of the " + slots + " slots has only "
                    + new MemorySize(heap).toHumanReadableString() + " of heap. Lower it, or raise "
                    + TaskManagerOptions.TASK_HEAP_MEMORY.key() + ".");
        }
        return POOLS.computeIfAbsent(env.getMemoryManager(), m -> new HashMap<>()).computeIfAbsent(bytes, MemoryPool::new);
    }
}
