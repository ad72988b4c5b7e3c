package io.keelstate.flink;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.flink.metrics.Counter;
import org.apache.flink.metrics.Gauge;
import org.apache.flink.metrics.Histogram;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.metrics.groups.UnregisteredMetricsGroup;

/** The gauges of one backend. A counter shows as its count, and a histogram as its maximum. */
final class Gauges extends UnregisteredMetricsGroup {
    private final Map<String, Gauge<?>> gauges = new ConcurrentHashMap<>();
    private final Map<String, Gauges> groups = new ConcurrentHashMap<>();

    @Override
    public <T, G extends Gauge<T>> G gauge(String name, G gauge) {
        gauges.put(name, gauge);
        return gauge;
    }

    @Override
    public MetricGroup addGroup(String name) {
        return this;
    }

    @Override
    public MetricGroup addGroup(String key, String value) {
        return by(key, value);
    }

    Gauges by(String key, String value) {
        return groups.computeIfAbsent(key + "=" + value, name -> new Gauges());
    }

    @Override
    public <C extends Counter> C counter(String name, C counter) {
        gauge(name, counter::getCount);
        return counter;
    }

    @Override
    public <H extends Histogram> H histogram(String name, H histogram) {
        gauge(name, () -> histogram.getStatistics().getMax());
        return histogram;
    }

    double get(String name) {
        return ((Number) gauges.get(name).getValue()).doubleValue();
    }
}
