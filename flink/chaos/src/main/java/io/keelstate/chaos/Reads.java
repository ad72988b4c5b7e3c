package io.keelstate.chaos;

import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.Map;
import java.util.Properties;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.metrics.Gauge;
import org.apache.flink.metrics.Metric;
import org.apache.flink.metrics.MetricConfig;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.metrics.reporter.MetricReporter;
import org.apache.flink.metrics.reporter.MetricReporterFactory;

/** Sums the backend's gauges that say where reads were answered, over all tasks that this JVM has run. */
public final class Reads implements MetricReporterFactory, MetricReporter {
    @GuardedBy("Reads.class")
    private static final Map<String, Long> ENDED = new HashMap<>(Map.of("diskHits", 0L, "remoteReads", 0L));
    @GuardedBy("Reads.class")
    private static final Map<Metric, String> RUNNING = new IdentityHashMap<>();

    static synchronized Map<String, Long> totals() {
        Map<String, Long> totals = new HashMap<>(ENDED);
        RUNNING.forEach((gauge, name) -> add(totals, name, gauge));
        return totals;
    }

    private static void add(Map<String, Long> totals, String name, Metric gauge) {
        totals.merge(name, ((Number) ((Gauge<?>) gauge).getValue()).longValue(), Long::sum);
    }

    @Override
    public void notifyOfAddedMetric(Metric metric, String name, MetricGroup group) {
        synchronized (Reads.class) {
            if (ENDED.containsKey(name)) {
                RUNNING.put(metric, name);
            }
        }
    }

    @Override
    public void notifyOfRemovedMetric(Metric metric, String name, MetricGroup group) {
        synchronized (Reads.class) {
            if (RUNNING.remove(metric) != null) {
                add(ENDED, name, metric);
            }
        }
    }

    @Override
    public MetricReporter createMetricReporter(Properties properties) {
        return this;
    }

    @Override
    public void open(MetricConfig config) {}

    @Override
    public void close() {}
}
