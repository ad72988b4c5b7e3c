package io.keelstate.client.internal;

import io.keelstate.client.MetricsListener;
import java.nio.file.Path;
import java.util.List;
import javax.annotation.Nullable;

/** What the builder has collected. {@code tls} is null for plaintext. */
public record Settings(List<String> endpoints, @Nullable Path tls, int leaseMillis, long timeoutMillis,
        long maxPendingBytes, boolean waitsForQuotas, @Nullable MetricsListener metrics) {
}
