package io.keelstate.compat;

import java.time.Duration;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.functions.sink.legacy.SinkFunction;
import org.apache.flink.streaming.api.functions.source.legacy.SourceFunction;

/** What {@link Pipeline} needs of Flink 2. */
@SuppressWarnings("deprecation")
final class Release {
    interface Source<T> extends SourceFunction<T> {}

    interface Sink<T> extends SinkFunction<T> {}

    private Release() {}

    static DataStream<String> stateV2(KeyedStream<Tuple2<String, Integer>, String> in, Duration ttl) {
        return in.enableAsyncState().process(new AsyncStates(ttl)).uid("async");
    }
}
