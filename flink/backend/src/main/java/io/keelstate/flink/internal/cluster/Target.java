package io.keelstate.flink.internal.cluster;

import io.keelstate.client.KeelException;
import io.keelstate.flink.KeelstateOptions;
import io.keelstate.flink.internal.cache.StoreException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.configuration.ReadableConfig;

/** How to reach a cluster. */
public record Target(List<String> endpoints, Optional<String> tlsDir, Duration timeout) {
    public static Target of(ReadableConfig config) {
        String key = KeelstateOptions.ENDPOINTS.key();
        List<String> endpoints = config.getOptional(KeelstateOptions.ENDPOINTS).orElse(List.of()).stream()
                .flatMap(text -> Arrays.stream(text.split(","))).map(String::strip).filter(text -> !text.isEmpty()).toList();
        if (endpoints.isEmpty()) {
            throw new IllegalConfigurationException("Set " + key + " to the gRPC addresses of the cluster, such as n1:7401,n2:7401.");
        }
        for (String endpoint : endpoints) {
            if (!endpoint.matches("[^/\\s]+:\\d{1,5}")) {
                throw new IllegalConfigurationException(key + " has \"" + endpoint + "\". Write each address as host:port.");
            }
        }
        return new Target(endpoints, config.getOptional(KeelstateOptions.TLS_DIR), config.get(KeelstateOptions.TIMEOUT));
    }

    /** Adds the setting that bears on a failure of the client. */
    StoreException explain(String doing, Throwable failure) {
        Throwable cause = StoreException.unwrap(failure);
        if (cause instanceof StoreException explained) {
            return explained;
        }
        String names = KeelstateOptions.KEYSPACE.key() + " and " + KeelstateOptions.APPLICATION.key();
        String advice = switch (cause instanceof KeelException e ? e.reason() : "") {
            case "unauthenticated" -> " Check " + KeelstateOptions.TLS_DIR.key() + " (" + tlsDir.orElse("not set") + ").";
            case "permission_denied" -> " Check the certificate in " + KeelstateOptions.TLS_DIR.key()
                    + ": it needs the write role for " + KeelstateOptions.KEYSPACE.key() + ".";
            case "invalid_argument" -> " Check "
                    + (((KeelException) cause).field().equals("endpoints") ? KeelstateOptions.ENDPOINTS.key() : names) + ".";
            case "undeclared_state" -> " The state was dropped, or never existed. Check " + names + ".";
            case "not_found", "session_ended", "rolled_back" -> " A task that meets this has lost its branches, and must restart from a checkpoint.";
            case "identity_mismatch" -> " The cluster at " + KeelstateOptions.ENDPOINTS.key()
                    + " was replaced. A task connects to the new one when it restarts, and needs its checkpoint's marks there.";
            case "precondition_failed" -> " This is the cluster at " + KeelstateOptions.ENDPOINTS.key() + " (" + String.join(",", endpoints) + ").";
            case "too_large" -> "";
            case "conflict", "wrong_kind" -> " If the name is taken by other state, change " + KeelstateOptions.KEYSPACE.key()
                    + " or " + KeelstateOptions.APPLICATION.key() + ".";
            default -> " Check the cluster at " + KeelstateOptions.ENDPOINTS.key() + " (" + String.join(",", endpoints) + "), and "
                    + KeelstateOptions.TLS_DIR.key() + " (" + tlsDir.orElse("not set") + "). Calls are retried for "
                    + KeelstateOptions.TIMEOUT.key() + ".";
        };
        return new StoreException("Keelstate failed while " + doing + ": " + cause.getMessage() + "." + advice, cause);
    }
}
