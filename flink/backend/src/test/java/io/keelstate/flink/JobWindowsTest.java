package io.keelstate.flink;

import static org.assertj.core.api.Assertions.assertThat;

import io.keelstate.client.testing.LocalCluster;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.StreamSupport;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.StateBackendOptions;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.datastream.KeyedStream;
import org.apache.flink.streaming.api.functions.windowing.ProcessWindowFunction;
import org.apache.flink.streaming.api.functions.windowing.WindowFunction;
import org.apache.flink.streaming.api.windowing.assigners.EventTimeSessionWindows;
import org.apache.flink.streaming.api.windowing.assigners.SlidingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.evictors.CountEvictor;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.util.Collector;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.io.TempDir;

/** Windows give the results of Flink's RocksDB backend, also when a task fails while they are open. */
@Tag("slow")
class JobWindowsTest {
    private static final int LIMIT = 80;
    private static final SlidingEventTimeWindows SLIDING = SlidingEventTimeWindows.of(Duration.ofMillis(10), Duration.ofMillis(5));
    /** A key's records are 4 ms apart and come out of order, so its sessions merge. */
    private static final EventTimeSessionWindows SESSIONS = EventTimeSessionWindows.withGap(Duration.ofMillis(5));
    private static List<String> expected;

    @TempDir
    Path dir;

    /** Each record is a key and a count of 1. */
    private static KeyedStream<Tuple2<Long, Long>, Long> ones(DataStream<Long> in) {
        return in.map(n -> Tuple2.of(n % 2, 1L), Types.<Tuple2<Long, Long>>TUPLE(Types.LONG, Types.LONG)).setParallelism(1)
                .keyBy(one -> one.f0, Types.LONG);
    }

    private static Tuple2<Long, Long> addToFirst(Tuple2<Long, Long> first, Tuple2<Long, Long> second) {
        first.f1 += second.f1;
        return first;
    }

    private static final class Describe<T> implements WindowFunction<T, String, Long, TimeWindow> {
        private static final long serialVersionUID = 1L;
        private final String name;

        Describe(String name) {
            this.name = name;
        }

        @Override
        public void apply(Long key, TimeWindow window, Iterable<T> contents, Collector<String> out) {
            List<String> all = new ArrayList<>();
            contents.forEach(element -> all.add(element.toString()));
            out.collect(name + " " + key + " " + window.getStart() + "-" + window.getEnd() + " " + all);
        }
    }

    private static DataStream<String> windows(DataStream<Long> in) {
        return ones(in).window(SLIDING).reduce(JobWindowsTest::addToFirst, new Describe<>("sliding")).union(
                Release.newestApi(ones(in)).window(SLIDING)
                        .reduce(JobWindowsTest::addToFirst, new Describe<>("sliding V2")),
                Release.newestApi(ones(in)).window(SLIDING)
                        .apply(new Describe<>("listed V2")),
                Release.newestApi(ones(in)).window(SLIDING)
                        .evictor(CountEvictor.of(2)).apply(new Describe<>("evicted V2")),
                ones(in).window(SESSIONS).reduce(JobWindowsTest::addToFirst, new Describe<>("reduced")),
                in.keyBy(n -> n % 2, Types.LONG).window(SESSIONS).aggregate(new AllKinds.Sum(), new Describe<>("aggregated")),
                in.keyBy(n -> n % 2, Types.LONG).window(SESSIONS).process(new Sorted()));
    }

    private static final class Sorted extends ProcessWindowFunction<Long, String, Long, TimeWindow> {
        private static final long serialVersionUID = 1L;

        @Override
        public void process(Long key, Context context, Iterable<Long> numbers, Collector<String> out) {
            out.collect("listed " + StreamSupport.stream(numbers.spliterator(), false).sorted().toList());
        }
    }

    @BeforeAll
    static void runOnRocksDb(@TempDir Path dir) throws Exception {
        Configuration config = Job.config(LocalCluster.shared(), CacheMode.WARM, dir).set(StateBackendOptions.STATE_BACKEND, "rocksdb");
        try (Job job = new Job(config, 1, JobWindowsTest::windows)) {
            expected = job.finish(LIMIT);
        }
        assertThat(expected).contains("sliding 0 0-10 [(0,3)]", "sliding V2 0 0-10 [(0,3)]", "reduced 0 0-41 [(0,10)]", "aggregated 0 0-41 [90]",
                "listed [0, 2, 4, 6, 8, 10, 12, 14, 16, 18]");
    }

    // K1
    @EachCache
    void slidingAndMergingWindowsCountEachRecordOnce(CacheMode mode) throws Exception {
        try (Job job = new Job(Job.config(LocalCluster.shared(), mode, dir), 2, JobWindowsTest::windows)) {
            job.emit(30).checkpoint();
            job.emit(50).failTask();
            assertThat(job.finish(LIMIT)).containsExactlyInAnyOrderElementsOf(expected);
        }
    }
}
