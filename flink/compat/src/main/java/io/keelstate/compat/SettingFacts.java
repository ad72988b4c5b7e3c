package io.keelstate.compat;

import java.lang.reflect.Field;
import java.lang.reflect.ParameterizedType;
import java.time.Duration;
import java.util.Map;
import org.apache.flink.configuration.ConfigOption;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.MemorySize;
import org.apache.flink.runtime.state.StateBackendLoader;

/**
 * Prints what a job's configuration can rely on in the backend on the class path, one fact per line. japicmp sees the
 * names of the options, and not their keys and defaults.
 */
public final class SettingFacts {
    private static final String ENDPOINTS = "state.backend.keelstate.endpoints";
    private static final Map<Class<?>, String> SAMPLES = Map.of(Boolean.class, "false", Duration.class, "7 s",
            MemorySize.class, "7 mb", Integer.class, "7", Long.class, "7");

    private SettingFacts() {}

    public static void main(String[] args) throws Exception {
        for (Field field : Class.forName("io.keelstate.flink.KeelstateOptions").getFields()) {
            if (field.get(null) instanceof ConfigOption<?> option) {
                var type = ((ParameterizedType) field.getGenericType()).getActualTypeArguments()[0];
                System.out.println(field.getName() + " is " + option.key());
                System.out.println(option.key() + " has the type " + type.getTypeName());
                System.out.println(option.key() + " has the default " + option.defaultValue());
                if (isAccepted(option.key(), SAMPLES.getOrDefault(type, "sample"))) {
                    System.out.println(option.key() + " is accepted");
                }
            }
        }
    }

    /** The backend refuses a key that it does not know. Configuring it opens no connection. */
    private static boolean isAccepted(String key, String value) {
        Configuration config = new Configuration();
        config.setString("state.backend.type", "keelstate");
        config.setString(key, value);
        config.setString(ENDPOINTS, "127.0.0.1:1");
        try {
            StateBackendLoader.loadStateBackendFromConfig(config, SettingFacts.class.getClassLoader(), null);
            return true;
        } catch (Exception e) {
            e.printStackTrace();
            return false;
        }
    }
}
