package io.keelstate.flink.bench;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.stream.Collectors;
import javax.annotation.Nullable;
import org.apache.flink.util.FileUtils;

/** make bench-flink: runs the trials of each part in turns, round after round, and prints the medians. See docs/benchmarks.md. */
public final class Bench {
    private static final List<String> PARTS = List.of("scale", "nexmark", "large", "sql", "disk", "points",
            "neighbours");
    private static final List<String> BACKENDS = List.of("keelstate", "rocksdb", "forst");
    private static final List<String> QUERIES = List.of("q4", "q5", "q9", "q11");
    /** Stands for Keelstate with the backend's classes of another version. */
    private static final String BEFORE = "before";

    /** What each round reported, by "kind backend variant name". */
    private final Map<String, List<String>> results = new HashMap<>();
    private final List<String> properties = new ArrayList<>();
    private int rounds = 3;
    private List<String> sizes = List.of("256", "1000");
    private List<String> backends = BACKENDS;
    @Nullable
    private String before;

    private Bench() {}

    public static void main(String[] args) throws IOException, InterruptedException {
        Bench bench = new Bench();
        List<String> parts = new ArrayList<>();
        for (String arg : args) {
            if (PARTS.contains(arg)) {
                parts.add(arg);
            } else if (arg.matches("--rounds=[1-9]\\d?")) {
                bench.rounds = Integer.parseInt(arg.substring("--rounds=".length()));
            } else if (arg.matches("--disk-state=[1-9]\\d{0,5}")) {
                bench.sizes = List.of(arg.substring("--disk-state=".length()));
            } else if (arg.startsWith("--before=") && Files.exists(Path.of(arg.substring("--before=".length())))) {
                bench.before = arg.substring("--before=".length());
                bench.backends = List.of("keelstate", BEFORE, "rocksdb");
            } else if (arg.startsWith("-D")) {
                bench.properties.add(arg);
            } else {
                System.err.println("Unknown argument " + arg + ". Use any of " + PARTS
                        + ", --rounds=N, --disk-state=MIB, --before=JAR,"
                        + " -Devents=N, -Dseconds=N, -Dkeys=N, -Doverwrites=N and -Dflink.KEY=VALUE.");
                System.exit(2);
            }
        }
        for (String part : parts.isEmpty() ? PARTS : parts) {
            switch (part) {
                case "scale" -> bench.scale();
                case "nexmark" -> bench.queries("nexmark", "Nexmark", QUERIES);
                case "sql" -> bench.queries("sql", "Async SQL at ten times the cache", List.of("join", "aggregation"));
                case "large" -> bench.large();
                case "points" -> bench.points();
                case "neighbours" -> bench.neighbours();
                default -> bench.disk();
            }
        }
    }

    private void scale() throws IOException, InterruptedException {
        run(trials("scale", BACKENDS, List.of("100", "1000")));
        heading("Ten times the state, in ms", "what", "backend", "100 MiB", "1000 MiB", "ratio");
        for (String what : List.of("checkpoint", "recovery", "rescale", "back", "rate")) {
            for (String backend : BACKENDS) {
                double small = median("scale " + backend + " 100 " + what);
                double large = median("scale " + backend + " 1000 " + what);
                row(Map.of("back", "throughput is back", "rate", "records/s before").getOrDefault(what, what), backend, small, large, large / small);
            }
        }
    }

    private void queries(String kind, String title, List<String> queries) throws IOException, InterruptedException {
        run(trials(kind, backends, queries));
        heading(title + ", in events/s", "query", "backend", "median", "lowest", "highest", "against RocksDB",
                "result");
        for (String query : queries) {
            List<String> outcomes = backends.stream()
                    .flatMap(backend -> results.get(kind + " " + backend + " " + query + " result").stream())
                    .distinct().toList();
            if (outcomes.size() != 1) {
                throw new IllegalStateException("The backends give different results for " + query + ": " + outcomes);
            }
            for (String backend : backends) {
                String rate = kind + " " + backend + " " + query + " rate";
                row(query, backend, median(rate), sorted(rate)[0], sorted(rate)[rounds - 1],
                        median(rate) / median(kind + " rocksdb " + query + " rate"), outcomes.get(0));
            }
        }
    }

    private void large() throws IOException, InterruptedException {
        List<String> trials = before != null ? List.of("large keelstate v2", "large " + BEFORE + " v2")
                : List.of("large keelstate v2", "large forst v2", "large rocksdb v1", "large keelstate v1",
                        "large keelstate v2-one-node");
        run(trials);
        heading("640 MiB of state with 64 MiB of managed memory", "backend and API", "records/s", "against the first",
                "Flink's CPU per record, microseconds", "cache, MiB", "heap, MiB");
        for (String trial : trials) {
            row(trial.substring("large ".length()), median(trial + " rate"), median(trial + " rate") / median(trials.get(0) + " rate"),
                    median(trial + " cpu"), median(trial + " cache"), median(trial + " heap"));
        }
    }

    private void disk() throws IOException, InterruptedException {
        run(trials("disk", List.of("keelstate"), sizes));
        heading("A node's peak disk use, in multiples of the state", "state, MiB", "what", "first third", "second third", "last third", "MiB/s");
        for (String size : sizes) {
            String trial = "disk keelstate " + size;
            for (String what : List.of("tables", "all")) {
                String key = trial + " " + what;
                row(size, what, median(key + 1), median(key + 2), median(key + 3), median(trial + " rate"));
            }
        }
    }

    private void points() throws IOException, InterruptedException {
        String trial = "points keelstate default";
        run(List.of(trial));
        heading("Resume points", "what", "without", "with", "ratio");
        for (String what : List.of("Rate", "Time", "Bytes")) {
            double without = median(trial + " without" + what);
            double with = median(trial + " with" + what);
            row(Map.of("Rate", "records/s", "Time", "checkpoint, ms", "Bytes", "MiB stored after a compaction")
                    .get(what), without, with, with / without);
        }
    }

    private void neighbours() throws IOException, InterruptedException {
        String trial = "neighbours keelstate default";
        run(List.of(trial));
        heading("Checkpoints beside a job at its quota", "the neighbour is at its", "checkpoints", "against alone",
                "the neighbour's own");
        for (String limit : List.of("rate", "cap")) {
            row(limit, median(trial + " " + limit), median(trial + " " + limit) / median(trial + " alone"),
                    median(trial + " " + limit + "Own"));
        }
    }

    private static List<String> trials(String kind, List<String> backends, List<String> variants) {
        return variants.stream().flatMap(variant -> backends.stream().map(backend -> kind + " " + backend + " " + variant)).toList();
    }

    private void run(List<String> trials) throws IOException, InterruptedException {
        for (int round = 1; round <= rounds; round++) {
            for (String trial : trials) {
                List<String> lines = fork(trial);
                System.err.println("round " + round + ": " + trial + " " + lines);
                lines.forEach(line -> results.computeIfAbsent(trial + " " + line.split("=")[0], key -> new ArrayList<>()).add(line.split("=")[1]));
            }
        }
    }

    private List<String> fork(String trial) throws IOException, InterruptedException {
        Path dir = Files.createTempDirectory("keelstate-flink-bench");
        List<String> command = new ArrayList<>(List.of(Path.of(System.getProperty("java.home"), "bin", "java").toString(), "-Xms3g", "-Xmx3g",
                "--add-opens=java.base/java.util=ALL-UNNAMED", "-Djava.io.tmpdir=" + dir, "-cp",
                (trial.contains(BEFORE) ? before + File.pathSeparator : "") + System.getProperty("java.class.path")));
        command.addAll(properties);
        command.add(Trial.class.getName());
        command.addAll(List.of(trial.replace(BEFORE, "keelstate").split(" ")));
        Process process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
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

    private double[] sorted(String key) {
        return results.get(key).stream().mapToDouble(Double::parseDouble).sorted().toArray();
    }

    private double median(String key) {
        double[] values = sorted(key);
        return (values[(values.length - 1) / 2] + values[values.length / 2]) / 2;
    }

    private static void heading(String title, String... columns) {
        System.out.println("\n" + title + "\n\n| " + String.join(" | ", columns) + " |\n" + "|---".repeat(columns.length) + "|");
    }

    private static void row(Object... cells) {
        System.out.println(Arrays.stream(cells).map(cell -> cell instanceof Double d ? String.format(Locale.ROOT, d < 20 ? "%.2f" : "%,.0f", d)
                : cell.toString()).collect(Collectors.joining(" | ", "| ", " |")));
    }
}
