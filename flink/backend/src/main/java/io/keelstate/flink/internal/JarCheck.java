package io.keelstate.flink.internal;

import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.net.URLConnection;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import org.apache.flink.configuration.IllegalConfigurationException;
import org.apache.flink.runtime.util.EnvironmentInformation;

/** Refuses a jar that was built for another release of Flink, whose internal interfaces differ. */
public final class JarCheck {
    /** For each release of Flink, the one in the name of its jar. */
    private static final Map<String, String> JARS =
            new TreeMap<>(Map.of("1.20", "1.20", "2.1", "2.1", "2.2", "2.2", "2.3", "2.2"));

    private JarCheck() {}

    public static void run() {
        run(EnvironmentInformation.getVersion(), JarCheck.class.getClassLoader());
    }

    /** Every jar counts, because the order of the class path may differ between machines. */
    static void run(String flink, ClassLoader classLoader) {
        if (flink.equals(EnvironmentInformation.UNKNOWN)) {
            return;
        }
        String right = JARS.get(flink.replaceFirst("^(\\d+\\.\\d+).*", "$1"));
        if (right == null) {
            throw new IllegalConfigurationException("The Keelstate state backend has jars for Flink "
                    + String.join(", ", JARS.keySet()) + ", and this is Flink " + flink
                    + ". Run one of those, or choose another state.backend.type.");
        }
        classLoader.resources("keelstate.class").forEach(entry -> {
            String root = entry.toString().replaceFirst("keelstate\\.class$", "");
            String found = releaseOf(root, classLoader);
            if (!found.equals(right)) {
                throw new IllegalConfigurationException(root.replaceAll("^(jar:)?file:|!/$", "")
                        + " has the Keelstate state backend for Flink " + servedBy(found) + ", and this is Flink "
                        + flink + ". Remove it, have only keelstate-flink-" + right
                        + ".jar in Flink's lib/ on every machine, and restart Flink.");
            }
        });
    }

    private static String releaseOf(String root, ClassLoader classLoader) {
        String name = "io/keelstate/flink/release.txt";
        Optional<URL> file = classLoader.resources(name).filter(url -> url.toString().equals(root + name)).findAny();
        if (file.isEmpty()) {
            return "2.2"; // the only jar of the releases that lack the file
        }
        try {
            URLConnection connection = file.get().openConnection();
            connection.setUseCaches(false); // a cached jar can be closed by another class loader
            try (InputStream in = connection.getInputStream()) {
                return new String(in.readAllBytes(), StandardCharsets.UTF_8).strip();
            }
        } catch (IOException e) {
            throw new IllegalConfigurationException("Could not read " + file.get() + ". Copy the jar again.", e);
        }
    }

    private static String servedBy(String jar) {
        return JARS.keySet().stream().filter(release -> jar.equals(JARS.get(release)))
                .reduce((a, b) -> a + " and " + b).orElse(jar);
    }
}
