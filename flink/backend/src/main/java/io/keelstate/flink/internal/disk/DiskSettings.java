package io.keelstate.flink.internal.disk;

import java.util.List;

/**
 * The checked settings of the disk tier.
 *
 * @param directories empty for those that Flink would give to RocksDB
 * @param bytes the most that the copies of one slot take; 0 switches the tier off
 */
public record DiskSettings(List<String> directories, long bytes) {}
