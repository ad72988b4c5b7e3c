package org.apache.flink.streaming.api.functions.source.legacy;

/** The interface where Flink 2 has it, so that the same tests compile. */
@SuppressWarnings("deprecation")
public interface SourceFunction<T> extends org.apache.flink.streaming.api.functions.source.SourceFunction<T> {}
