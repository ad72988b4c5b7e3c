package io.keelstate.client;

import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.List;

/** What the clients log while it is open. */
final class Log implements AutoCloseable {
    private final PrintStream original = System.err;
    private final ByteArrayOutputStream written = new ByteArrayOutputStream();

    Log() {
        System.setErr(new PrintStream(written, true, StandardCharsets.UTF_8));
    }

    List<String> lines(String part) {
        return written.toString(StandardCharsets.UTF_8).lines().filter(line -> line.contains(part)).toList();
    }

    String await(String part) {
        Support.await("a line with " + part, () -> !lines(part).isEmpty());
        return lines(part).get(0);
    }

    @Override
    public void close() {
        System.setErr(original);
        original.print(written.toString(StandardCharsets.UTF_8));
    }
}
