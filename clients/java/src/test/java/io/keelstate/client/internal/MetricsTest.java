package io.keelstate.client.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;

class MetricsTest {
    @Test
    void theReasonsAreTheDocumentedOnesAndOther() throws IOException {
        assertEquals(Pattern.compile("(?m)^\\| `(\\w+)`").matcher(Files.readString(Path.of("../../docs/errors.md")))
                .results().map(row -> row.group(1)).collect(Collectors.toSet()), Metrics.REASONS);
        List<String> seen = new ArrayList<>();
        new Metrics((metric, value, attributes) -> seen.add(attributes.get("reason")))
                .retried(Metrics.Operation.READ, Failure.of("novel", ""));
        assertEquals(List.of("other"), seen);
    }
}
