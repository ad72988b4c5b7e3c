package io.keelstate.flink.internal;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatCode;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.keelstate.flink.KeelstateStateBackendFactory;
import java.io.IOException;
import java.io.InputStream;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.zip.ZipEntry;
import java.util.zip.ZipOutputStream;
import org.apache.flink.configuration.Configuration;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

class JarCheckTest {
    @TempDir
    Path dir;

    /** Checks a class path with a jar for each of the releases. The jar "old" does not say what it is for. */
    private void check(String flink, String releases) throws IOException {
        List<URL> jars = new ArrayList<>();
        for (String release : releases.split(" ")) {
            Path jar = Files.createTempFile(dir, "", "-for-" + release + ".jar");
            try (ZipOutputStream out = new ZipOutputStream(Files.newOutputStream(jar))) {
                out.putNextEntry(new ZipEntry("keelstate.class"));
                if (!release.equals("old")) {
                    out.putNextEntry(new ZipEntry("io/keelstate/flink/release.txt"));
                    out.write(release.getBytes(StandardCharsets.UTF_8));
                }
            }
            jars.add(jar.toUri().toURL());
        }
        try (URLClassLoader loader = new URLClassLoader(jars.toArray(URL[]::new), null)) {
            JarCheck.run(flink, loader);
        }
    }

    @ParameterizedTest
    @CsvSource({"1.20.5,1.20", "2.1.0,2.1", "2.2.11,2.2", "2.2-SNAPSHOT,2.2", "2.3.0,2.2", "2.2.0,2.2 2.2 old"})
    void rightJarIsAccepted(String flink, String jars) {
        assertThatCode(() -> check(flink, jars)).doesNotThrowAnyException();
    }

    @ParameterizedTest
    @CsvSource({"1.20.1,2.1,2.1,1.20", "1.20.1,2.2,2.2,1.20", "2.1.0,1.20,1.20,2.1", "2.1.0,2.2,2.2,2.1",
        "2.2.0,1.20,1.20,2.2", "2.3.0,2.1,2.1,2.2", "2.2.0,2.2 1.20,1.20,2.2", "1.20.1,1.20 old,old,1.20"})
    void wrongJarNamesItselfAndTheRightOne(String flink, String jars, String wrong, String right) {
        assertThatThrownBy(() -> check(flink, jars)).hasMessageContainingAll("-for-" + wrong + ".jar has",
                "this is Flink " + flink, "keelstate-flink-" + right + ".jar");
    }

    @ParameterizedTest
    @ValueSource(strings = {"1.19.3", "2.0.0", "2.20.0", "2.4-SNAPSHOT"})
    void onlyTestedReleasesOfFlinkAreAccepted(String flink) {
        assertThatThrownBy(() -> check(flink, "2.2"))
                .hasMessageContainingAll("1.20, 2.1, 2.2, 2.3", "this is Flink " + flink, "state.backend.type");
    }

    /** If the factory of a file system does not load, Flink gives up on those of its plugins too, for every job. */
    @ParameterizedTest
    @ValueSource(strings = {"/keelstate", "/io/keelstate/flink/KeelstateStateBackendFactory", "JavaCheck",
        "cluster/MarkFileSystemFactory"})
    void whatFlinkLoadsByNameIsCompiledForJava8(String name) throws IOException {
        try (InputStream in = getClass().getResourceAsStream(name + ".class")) {
            assertThat(ByteBuffer.wrap(in.readAllBytes()).getShort(6)).isEqualTo((short) 52);
        }
    }

    @Test
    void olderJavaIsRefused() {
        String actual = System.setProperty("java.class.version", "55.0");
        try {
            assertThatThrownBy(() -> new KeelstateStateBackendFactory().createFromConfig(new Configuration(),
                    getClass().getClassLoader())).hasMessageContainingAll("needs Java 17", "env.java.home");
        } finally {
            System.setProperty("java.class.version", actual);
        }
    }
}
