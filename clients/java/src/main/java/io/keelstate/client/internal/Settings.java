package io.keelstate.client.internal;

import java.nio.file.Path;
import java.util.List;

/** What the builder has collected. {@code tls} is null for plaintext. */
public record Settings(List<String> endpoints, Path tls, int leaseMillis, long timeoutMillis, long maxPendingBytes,
        boolean waitsForQuotas) {
}
