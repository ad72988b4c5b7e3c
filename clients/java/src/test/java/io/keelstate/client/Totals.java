package io.keelstate.client;

import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.DoubleAdder;

/** Adds up a client's measurements. Of durations it keeps the count. */
final class Totals implements MetricsListener {
    private final Map<Series, DoubleAdder> sums = new ConcurrentHashMap<>();

    private record Series(ClientMetric metric, Map<String, String> attributes) {
    }

    static Totals of(KeelClient.Builder builder) {
        Totals totals = new Totals();
        builder.metrics(totals);
        return totals;
    }

    @Override
    public void record(ClientMetric metric, double value, Map<String, String> attributes) {
        sums.computeIfAbsent(new Series(metric, attributes), series -> new DoubleAdder())
                .add(metric == ClientMetric.CALL_DURATION ? 1 : value);
    }

    /** The form of docs/protocol-suite.md. */
    List<String> points() {
        return sums.entrySet().stream().map(entry -> {
            StringBuilder name = new StringBuilder(entry.getKey().metric().metricName());
            new TreeMap<>(entry.getKey().attributes()).entrySet().forEach(label -> name.append(',').append(label));
            return name + ":" + entry.getValue().toString().replaceFirst("\\.0$", "");
        }).toList();
    }
}
