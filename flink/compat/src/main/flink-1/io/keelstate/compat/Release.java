package io.keelstate.compat;

import java.time.Duration;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.functions.sink.SinkFunction;
import org.apache.flink.streaming.api.functions.source.SourceFunction;

/** What {@link Pipeline} needs of Flink 1.20. */
@SuppressWarnings("deprecation")
final class Release {
    interface Source<T> extends SourceFunction<T> {}

    interface Sink<T> extends SinkFunction<T> {}

    private Release() {}

    static DataStream<String> stateV2(KeyedStream<Tuple2<String, Integer>, String> in, Duration ttl) {
        throw new IllegalArgumentException("Flink 1.20 has no State V2. Set compat.async to false.");
    }
}
