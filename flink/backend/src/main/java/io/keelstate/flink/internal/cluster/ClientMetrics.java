package io.keelstate.flink.internal.cluster;

import io.keelstate.client.ClientMetric;
import io.keelstate.client.MetricsListener;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.DoubleAdder;
import java.util.function.DoubleConsumer;
import javax.annotation.concurrent.GuardedBy;
import org.apache.flink.api.common.JobID;
import org.apache.flink.metrics.Counter;
import org.apache.flink.metrics.Histogram;
import org.apache.flink.metrics.MetricGroup;
import org.apache.flink.metrics.ThreadSafeSimpleCounter;
import org.apache.flink.runtime.metrics.DescriptiveStatisticsHistogram;

/**
 * Shows the measurements of a shared client in Flink. Of the subtasks that a job has on the client, only the oldest
 * gets them, so that a sum over the job counts each once.
 */
public final class ClientMetrics implements MetricsListener {
    private static final int SAMPLES = 1024;

    @GuardedBy("this")
    private final List<Subscription> subscriptions = new ArrayList<>();
    private volatile List<Subscription> reporting = List.of();
    private final AtomicInteger detours = new AtomicInteger();

    private record Series(ClientMetric metric, Map<String, String> attributes) {}

    /** The metrics of one subtask. A series appears with its first measurement. */
    public final class Subscription implements AutoCloseable {
        private final JobID job;
        private final MetricGroup operator;
        private final Map<Series, DoubleConsumer> series = new ConcurrentHashMap<>();

        private Subscription(JobID job, MetricGroup operator) {
            this.job = job;
            this.operator = operator;
        }

        private DoubleConsumer register(Series wanted) {
            MetricGroup group = operator;
            for (Map.Entry<String, String> attribute : new TreeMap<>(wanted.attributes).entrySet()) {
                group = group.addGroup(attribute.getKey(), attribute.getValue());
            }
            String name = wanted.metric.metricName();
            if (wanted.metric == ClientMetric.CALL_DURATION) { // Flink's histograms and counters take whole numbers
                Histogram micros = group.histogram(name + ".micros", new DescriptiveStatisticsHistogram(SAMPLES));
                return seconds -> micros.update(Math.round(seconds * 1e6));
            } else if (wanted.metric == ClientMetric.THROTTLED) {
                DoubleAdder seconds = new DoubleAdder();
                group.gauge(name, seconds::sum);
                return seconds::add;
            }
            Counter counter = group.counter(name, new ThreadSafeSimpleCounter());
            return count -> counter.inc((long) count);
        }

        @Override
        public void close() {
            synchronized (ClientMetrics.this) {
                subscriptions.remove(this);
                choose();
            }
        }
    }

    /** The client outlives the job, so close the subscription when the subtask ends. */
    public Subscription subscribe(JobID job, MetricGroup operator) {
        Subscription subscription = new Subscription(job, operator);
        operator.gauge(ClientMetric.DETOURS.metricName(), () -> reporting.contains(subscription) ? detours.get() : 0);
        synchronized (this) {
            subscriptions.add(subscription);
            choose();
        }
        return subscription;
    }

    @Override
    public void record(ClientMetric metric, double value, Map<String, String> attributes) {
        if (metric == ClientMetric.DETOURS) {
            detours.addAndGet((int) value);
            return;
        }
        for (Subscription to : reporting) {
            to.series.computeIfAbsent(new Series(metric, attributes), to::register).accept(value);
        }
    }

    @GuardedBy("this")
    private void choose() {
        Map<JobID, Subscription> oldest = new HashMap<>();
        subscriptions.forEach(subscription -> oldest.putIfAbsent(subscription.job, subscription));
        reporting = List.copyOf(oldest.values());
    }
}
