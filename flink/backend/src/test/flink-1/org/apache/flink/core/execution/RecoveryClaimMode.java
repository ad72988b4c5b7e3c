package org.apache.flink.core.execution;

/** Flink 2's name for {@link RestoreMode}, so that the same tests compile. */
public enum RecoveryClaimMode { CLAIM, NO_CLAIM, LEGACY }
