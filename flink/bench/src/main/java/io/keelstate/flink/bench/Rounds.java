package io.keelstate.flink.bench;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import javax.annotation.Nullable;
import org.apache.flink.util.FileUtils;

/** Runs trials in turns, round after round, and keeps what they report. A trial is "kind backend variant". */
final class Rounds {
    /** Stands for Keelstate in another version. */
    static final String BEFORE = "before";

    final List<String> properties = new ArrayList<>();
    int count = 3;
    Pattern only = Pattern.compile("");
    /** The other version: its backend's jar, or a directory with keelstate-flink.jar and its programs. */
    @Nullable
    Path before;

    /** What each round reported, by the trial and a name. */
    private final Map<String, List<String>> results = new HashMap<>();

    void run(List<String> trials) throws IOException, InterruptedException {
        for (int round = 1; round <= count; round++) {
            for (String trial : trials.stream().filter(only.asPredicate()).toList()) {
                List<String> lines = fork(trial);
                System.err.println("round " + round + ": " + trial + " " + lines);
                for (String line : lines) {
                    String[] pair = line.split("=");
                    results.computeIfAbsent(trial + " " + pair[0], key -> new ArrayList<>()).add(pair[1]);
                }
            }
        }
    }

    private ProcessBuilder command(String trial, Path dir) {
        ProcessBuilder builder = new ProcessBuilder().redirectError(ProcessBuilder.Redirect.INHERIT);
        String classes = System.getProperty("java.class.path");
        if (before != null && trial.contains(BEFORE)) {
            classes = (Files.isDirectory(before) ? before.resolve("keelstate-flink.jar") : before)
                    + File.pathSeparator + classes;
            if (Files.isDirectory(before)) {
                builder.environment().put("KEELSTATE_BINARIES", before.toString());
            }
        }
        String heap = trial.endsWith("-limited") ? "400m" : "3g";
        List<String> command = new ArrayList<>(List.of(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-Xms" + heap, "-Xmx" + heap,
                "--add-opens=java.base/java.util=ALL-UNNAMED", "-Djava.io.tmpdir=" + dir, "-cp", classes));
        command.addAll(properties);
        command.add(Trial.class.getName());
        command.addAll(List.of(trial.replace(BEFORE, "keelstate").split(" ")));
        return builder.command(command);
    }

    private List<String> fork(String trial) throws IOException, InterruptedException {
        Path dir = Files.createTempDirectory("keelstate-flink-bench");
        Process process = command(trial, dir).start();
        try {
            // It does not wait for the exit, which can hang in ForSt's native library.
            List<String> lines = new ArrayList<>();
            for (String line = ""; line != null && !line.equals("status=1"); line = process.inputReader().readLine()) {
                if (line.equals("status=0")) {
                    return lines;
                } else if (line.matches("\\w+=.*")) {
                    lines.add(line);
                }
            }
            throw new IllegalStateException("The trial \"" + trial + "\" failed.");
        } finally {
            process.destroyForcibly().waitFor();
            FileUtils.deleteDirectoryQuietly(new File(dir.toString()));
        }
    }

    List<String> texts(String key) {
        return results.getOrDefault(key, List.of());
    }

    /** The value at a share of the way from the lowest to the highest, or NaN if the trial has not run. */
    double quantile(String key, double share) {
        double[] values = texts(key).stream().mapToDouble(Double::parseDouble).sorted().toArray();
        double at = share * (values.length - 1);
        return values.length == 0 ? Double.NaN : (values[(int) Math.floor(at)] + values[(int) Math.ceil(at)]) / 2;
    }
}
