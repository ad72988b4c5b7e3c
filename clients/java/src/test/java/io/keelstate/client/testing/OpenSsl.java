package io.keelstate.client.testing;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;

/** Makes certificates that keelctl would not. */
public final class OpenSsl {
    private OpenSsl() {
    }

    /** Runs openssl in a directory, with arguments that are separated by spaces. It throws if that fails. */
    public static void openssl(Path dir, String line) throws IOException, InterruptedException {
        Process process = new ProcessBuilder(("openssl " + line).split(" ")).directory(dir.toFile())
                .redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        if (process.waitFor() != 0) {
            throw new IOException(output);
        }
    }
}
