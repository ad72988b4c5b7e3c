package io.keelstate.client;

import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;

/** Adds up what a client measures, and then throws, which must harm nothing. */
final class Sums implements MetricsListener {
    private final Map<String, Double> sums = new ConcurrentHashMap<>();

    @Override
    public void record(ClientMetric metric, double value, Map<String, String> attributes) {
        sums.merge(metric.metricName() + new TreeMap<>(attributes), value, Double::sum);
        throw new AssertionError("a listener that fails on purpose");
    }

    /** The sum of the series whose name and attributes start so. */
    double of(String start) {
        return sums.entrySet().stream().filter(series -> series.getKey().startsWith("keelstate.client." + start))
                .mapToDouble(Map.Entry::getValue).sum();
    }
}
