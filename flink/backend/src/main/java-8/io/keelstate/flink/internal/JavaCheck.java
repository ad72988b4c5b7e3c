package io.keelstate.flink.internal;

import org.apache.flink.configuration.IllegalConfigurationException;

/** Flink 1.20 also runs on Java 8 and 11, which can load only the few classes of this source folder. */
public final class JavaCheck {
    private static final int JAVA_17_CLASSES = 61;

    private JavaCheck() {}

    public static void run() {
        if (Double.parseDouble(System.getProperty("java.class.version")) < JAVA_17_CLASSES) {
            throw new IllegalConfigurationException("The Keelstate state backend needs Java 17 or later, and this is "
                    + "Java " + System.getProperty("java.version") + ". Run Flink on Java 17: set env.java.home, or "
                    + "use an image whose tag ends in -java17. Or choose another state.backend.type.");
        }
    }
}
