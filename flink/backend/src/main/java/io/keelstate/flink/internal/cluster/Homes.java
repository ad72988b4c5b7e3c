package io.keelstate.flink.internal.cluster;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import javax.annotation.concurrent.GuardedBy;

/** The ways to clusters that this JVM's jobs have been configured with. A mark names its cluster by id only. */
public final class Homes {
    /** The keyspaces for which each target was configured, the newest last. */
    @GuardedBy("Homes.class")
    private static final Map<Target, Set<String>> CONFIGURED = new LinkedHashMap<>();
    /** The ids of all clusters that have answered at a target. */
    @GuardedBy("Homes.class")
    private static final Map<Target, Set<String>> ANSWERED = new HashMap<>();

    private Homes() {}

    public static synchronized void remember(Target target, String keyspace) {
        Set<String> keyspaces = Objects.requireNonNullElseGet(CONFIGURED.remove(target), HashSet::new);
        keyspaces.add(keyspace);
        CONFIGURED.put(target, keyspaces);
    }

    static synchronized void answered(Target target, String cluster) {
        ANSWERED.computeIfAbsent(target, known -> new HashSet<>()).add(cluster);
    }

    static synchronized boolean hasAnswered(Target target, String cluster) {
        return ANSWERED.getOrDefault(target, Set.of()).contains(cluster);
    }

    static synchronized List<Target> answeredBy(String cluster) {
        return ANSWERED.keySet().stream().filter(target -> hasAnswered(target, cluster)).toList();
    }

    /** Returns the targets that were configured for a keyspace, or all others, the newest first. */
    static synchronized List<Target> targets(String keyspace, boolean configured) {
        List<Target> found = new ArrayList<>();
        CONFIGURED.forEach((target, keyspaces) -> {
            if (keyspaces.contains(keyspace) == configured) {
                found.add(0, target);
            }
        });
        return found;
    }
}
