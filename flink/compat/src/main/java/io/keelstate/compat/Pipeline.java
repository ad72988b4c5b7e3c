package io.keelstate.compat;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.functions.KeySelector;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.functions.windowing.WindowFunction;
import org.apache.flink.streaming.api.graph.StreamGraph;
import org.apache.flink.streaming.api.watermark.Watermark;
import org.apache.flink.streaming.api.windowing.assigners.TumblingEventTimeWindows;
import org.apache.flink.streaming.api.windowing.windows.TimeWindow;
import org.apache.flink.util.Collector;

/**
 * The job of the recorded snapshots. Keep its operators' uids, its states' names and their types, or those no longer
 * restore. A record is a key and a round. The job has four settings of its own:
 *
 * <pre>
 * compat.async        false leaves out the operator with State V2, which no canonical savepoint can hold
 * compat.ttl          the TTL of the states that have one, such as PT1S
 * compat.key-padding  the number of spaces behind each key; the output leaves them out
 * compat.type         adds an operator with a value of this type; see {@link TypedState}
 * </pre>
 */
@SuppressWarnings("deprecation") // The legacy source and sink need no state of their own.
final class Pipeline {
    /** Rounds that write nothing. */
    static final int READ = 0;
    static final int NOTHING = -1;
    /** Records and event timers have this time and their round. */
    static final long EVENT_TIME = 1_000_000;
    /** Starts the line of OUTPUT that says that a watermark has reached the sink. */
    static final String WATERMARK = "watermark ";

    static final BlockingQueue<Step> STEPS = new LinkedBlockingQueue<>();
    static final BlockingQueue<String> OUTPUT = new LinkedBlockingQueue<>();

    private static final int KEYS = 12;
    private static final TypeInformation<Tuple2<String, Integer>> RECORD = Types.TUPLE(Types.STRING, Types.INT);

    /** A record for each key, and then a watermark. */
    record Step(int round, long watermark) {}

    private Pipeline() {}

    static StreamGraph build(Configuration config) {
        // Fifty years, so that an entry without its timestamp has expired.
        Duration ttl = Duration.parse(config.getString("compat.ttl", "P18250D"));
        String padding = " ".repeat(Integer.parseInt(config.getString("compat.key-padding", "0")));
        KeySelector<Tuple2<String, Integer>, String> key = record -> record.f0;

        StreamExecutionEnvironment env = new StreamExecutionEnvironment(config);
        env.setMaxParallelism(8).setBufferTimeout(5);
        DataStream<Tuple2<String, Integer>> in = env.addSource(new Source(padding), RECORD).uid("source");
        DataStream<String> out = in.keyBy(key, Types.STRING)
                .transform("sync", Types.STRING, new SyncStates.Operator(ttl)).uid("sync");
        out = out.union(in.filter(record -> record.f1 > READ).keyBy(key, Types.STRING)
                .window(TumblingEventTimeWindows.of(Duration.ofMillis(2))).apply(new Window()).uid("window"));
        if (Boolean.parseBoolean(config.getString("compat.async", "true"))) {
            out = out.union(Release.stateV2(in.keyBy(key, Types.STRING), ttl));
        }
        String type = config.getString("compat.type", "");
        if (!type.isEmpty()) {
            out = out.union(in.keyBy(key, Types.STRING).process(new TypedState(type)).uid("typed"));
        }
        out.addSink(new Sink()).uid("sink").setParallelism(1);
        return env.getStreamGraph();
    }

    private static final class Source implements Release.Source<Tuple2<String, Integer>> {
        private static final long serialVersionUID = 1L;

        private final String padding;
        private volatile boolean cancelled;

        Source(String padding) {
            this.padding = padding;
        }

        @Override
        public void run(SourceContext<Tuple2<String, Integer>> context) throws InterruptedException {
            while (!cancelled) {
                Step step = STEPS.poll(50, TimeUnit.MILLISECONDS);
                if (step == null) {
                    continue;
                }
                synchronized (context.getCheckpointLock()) {
                    for (int i = 0; i < KEYS && step.round() != NOTHING; i++) {
                        context.collectWithTimestamp(Tuple2.of("k" + i + padding, step.round()),
                                EVENT_TIME + step.round());
                    }
                    context.emitWatermark(new Watermark(step.watermark()));
                }
            }
        }

        @Override
        public void cancel() {
            cancelled = true;
        }
    }

    private static final class Window implements WindowFunction<Tuple2<String, Integer>, String, String, TimeWindow> {
        private static final long serialVersionUID = 1L;

        @Override
        public void apply(String key, TimeWindow window, Iterable<Tuple2<String, Integer>> records,
                Collector<String> out) {
            List<Integer> rounds = new ArrayList<>();
            records.forEach(record -> rounds.add(record.f1));
            out.collect(Values.line("window", key, "from " + (window.getStart() - EVENT_TIME), rounds));
        }
    }

    private static final class Sink implements Release.Sink<String> {
        private static final long serialVersionUID = 1L;

        @Override
        public void invoke(String line, Context context) {
            OUTPUT.add(line);
        }

        @Override
        public void writeWatermark(org.apache.flink.api.common.eventtime.Watermark watermark) {
            OUTPUT.add(WATERMARK + watermark.getTimestamp());
        }
    }
}
