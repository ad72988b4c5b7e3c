package io.keelstate.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The suite that all clients pass. */
@Tag("slow")
class ProtocolSuiteTest {
    @Test
    @Timeout(600)
    void theClientKeepsEveryRule() throws IOException, InterruptedException {
        Process suite = new ProcessBuilder("go", "run", "github.com/keelstate/keelstate/client/internal/protocolsuite",
                Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-XX:TieredStopAtLevel=1",
                "-cp", System.getProperty("java.class.path"), ProtocolDriver.class.getName())
                .redirectErrorStream(true).start();
        String report = new String(suite.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, suite.waitFor(), report);
        assertEquals(List.of(), report.lines().filter(line -> line.startsWith("skip "))
                .filter(line -> !line.matches(".*\\(needs (broadcast|watermarks)\\)")).toList());
    }
}
