package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import java.util.List;
import org.apache.flink.runtime.checkpoint.FullyFinishedOperatorState;
import org.apache.flink.runtime.checkpoint.OperatorState;
import org.apache.flink.runtime.checkpoint.OperatorSubtaskState;
import org.apache.flink.runtime.jobgraph.OperatorID;
import org.apache.flink.runtime.state.InputChannelStateHandle;
import org.apache.flink.streaming.api.datastream.KeyedStream;

/** What the tests of all releases need of Flink 1.20. */
final class Release {
    /** Those that have the synchronous API. */
    static final List<String> BACKENDS = List.of("keelstate", "rocksdb", "hashmap");
    /** The counting job in the newest state API of the release. */
    static final Job.Pipeline COUNTING = Counting.PIPELINE;

    private Release() {}

    static <T, K> KeyedStream<T, K> newestApi(KeyedStream<T, K> keyed) {
        return keyed;
    }

    static OperatorState operator(OperatorID id, int parallelism, int maxParallelism) {
        return new OperatorState(id, parallelism, maxParallelism);
    }

    static OperatorState finished(OperatorID id, int parallelism, int maxParallelism) {
        return new FullyFinishedOperatorState(id, parallelism, maxParallelism);
    }

    /** The form in which a task reports records in flight. */
    static InputChannelStateHandle asReported(InputChannelStateHandle channel) {
        return channel;
    }

    static InputChannelStateHandle inputOf(OperatorSubtaskState state) {
        return state.getInputChannelState().iterator().next();
    }

    static void assertIsOperator(OperatorState state, OperatorID id) {
        assertThat(state.getOperatorID()).isEqualTo(id);
    }
}
