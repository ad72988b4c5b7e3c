package io.keelstate.flink.bench;

import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.flink.metrics.Gauge;
import org.apache.flink.metrics.Metric;
import org.apache.flink.metrics.MetricConfig;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.metrics.reporter.MetricReporter;
import org.apache.flink.metrics.reporter.MetricReporterFactory;

/** A metric reporter that lets a trial read the backend's gauges. */
public final class Gauges implements MetricReporterFactory, MetricReporter {
    private static final int DISK_IN_USE = 1;
    private static final Map<Gauge<?>, String> NAMES = new ConcurrentHashMap<>();

    /** The sum over all subtasks. */
    static long sum(String name) {
        return NAMES.entrySet().stream().filter(e -> e.getValue().equals(name)).mapToLong(e -> ((Number) e.getKey().getValue()).longValue()).sum();
    }

    /** Whether no disk tier is being filled. */
    static boolean isFilled() {
        // The gauge diskFilled counts as 1 only where all key groups are on the disk.
        return sum("diskFilled") >= NAMES.entrySet().stream()
                .filter(e -> e.getValue().equals("diskStatus") && e.getKey().getValue().equals(DISK_IN_USE))
                .count();
    }

    @Override
    public MetricReporter createMetricReporter(Properties properties) {
        return this;
    }

    @Override
    public void notifyOfAddedMetric(Metric metric, String name, MetricGroup group) {
        if (metric instanceof Gauge<?> gauge && group.getMetricIdentifier(name).endsWith(".keelstate." + name)) {
            NAMES.put(gauge, name);
        }
    }

    @Override
    public void notifyOfRemovedMetric(Metric metric, String name, MetricGroup group) {
        NAMES.remove(metric);
    }

    @Override
    public void open(MetricConfig config) {}

    @Override
    public void close() {}
}
