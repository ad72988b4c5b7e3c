package io.keelstate.flink.bench;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** make bench-flink: runs the trials of each part in turns, round after round, and prints the medians. See docs/benchmarks.md. */
public final class Bench {
    private static final List<String> PARTS = List.of("rates", "scale", "nexmark", "large", "sql", "disk", "points",
            "neighbours", "lifecycle", "tenfold");
    private static final List<String> BACKENDS = List.of("keelstate", "rocksdb", "forst");
    private static final List<String> QUERIES = List.of("q4", "q5", "q9", "q11");
    private static final List<String> JOBS = List.of("1000-uniform", "1000-zipf", "1000-reads", "100-uniform");
    /** What --short adds, so that a part takes at most five minutes. Later arguments win. */
    private static final List<String> SHORT = List.of("--rounds=1", "--disk-state=256", "-Dseconds=10",
            "-Doverwrites=6", "--only=^(?!\\w+ forst (q|1|join|agg)|.*-(1ms|one-node|s3))");

    private final Rounds rounds = new Rounds();
    private final List<String> parts = new ArrayList<>();
    private List<String> sizes = List.of("256", "1000");
    private List<String> backends = BACKENDS;
    private boolean limited;

    private Bench() {}

    public static void main(String[] args) throws IOException, InterruptedException {
        Bench bench = new Bench();
        if (List.of(args).contains("--short")) {
            SHORT.forEach(bench::take);
        }
        Arrays.stream(args).filter(arg -> !arg.equals("--short")).forEach(bench::take);
        for (String part : bench.parts.isEmpty() ? PARTS.subList(0, PARTS.indexOf("tenfold")) : bench.parts) {
            switch (part) {
                case "rates" -> bench.rates();
                case "scale" -> bench.scale();
                case "nexmark" -> bench.queries("nexmark", "Nexmark", QUERIES);
                case "sql" -> bench.queries("sql", "Async SQL at ten times the cache", List.of("join", "aggregation"));
                case "large" -> bench.large();
                case "points" -> bench.points();
                case "neighbours" -> bench.neighbours();
                case "lifecycle" -> bench.lifecycle(List.of("1000"));
                case "tenfold" -> bench.lifecycle(List.of("1000-one-node", "10000-one-node"));
                default -> bench.disk();
            }
        }
    }

    private void take(String arg) {
        String value = arg.substring(arg.indexOf('=') + 1);
        if (PARTS.contains(arg)) {
            parts.add(arg);
        } else if (arg.matches("--rounds=[1-9]\\d?")) {
            rounds.count = Integer.parseInt(value);
        } else if (arg.matches("--disk-state=[1-9]\\d{0,5}")) {
            sizes = List.of(value);
        } else if (arg.startsWith("--only=")) {
            rounds.only = Pattern.compile(value);
        } else if (arg.startsWith("--before=") && Files.exists(Path.of(value))) {
            rounds.before = Path.of(value).toAbsolutePath();
            backends = List.of("keelstate", Rounds.BEFORE, "rocksdb");
        } else if (arg.startsWith("--cgroup=") && Files.isWritable(Path.of(value, "cgroup.procs"))) {
            rounds.properties.add("-Dcgroup=" + value);
            limited = true;
        } else if (arg.startsWith("-D") || arg.startsWith("-X")) {
            rounds.properties.add(arg);
        } else {
            System.err.println("Unknown argument, or a path that cannot be used: " + arg + ". Use any of " + PARTS
                    + ", --short, --rounds=N, --only=REGEX, --disk-state=MIB, --before=JAR_OR_DIR, --cgroup=DIR,"
                    + " -Devents=N, -Dseconds=N, -Dkeys=N, -Doverwrites=N, -Dflink.KEY=VALUE and -X options of Java.");
            System.exit(2);
        }
    }

    private void rates() throws IOException, InterruptedException {
        List<String> trials = new ArrayList<>();
        for (String job : JOBS) {
            trials.addAll(trials("rates", List.of("rocksdb", "keelstate"), List.of(job)));
            if (job.startsWith("1000-")) {
                trials.add("rates keelstate " + job + "-1ms");
            } else if (rounds.before != null) {
                trials.add("rates " + Rounds.BEFORE + " " + job);
            }
        }
        if (limited) {
            trials.addAll(trials("rates", List.of("rocksdb", "keelstate"), List.of(JOBS.get(0) + "-limited")));
        }
        rounds.run(trials);
        heading("A synchronous job at full speed", "job", "backend", "records/s", "lowest", "highest",
                "against RocksDB", "Flink's CPU per record, microseconds", "the nodes'", "the nodes' ms per MiB",
                "checkpoint, ms", "remote reads", "Flink's bytes read past the page cache per record", "cache, MiB",
                "disk tier, MiB", "a node's peak memory, MiB");
        for (String trial : trials) {
            String[] words = trial.split(" ");
            String rate = trial + " rate";
            row(words[2], words[1], median(rate), rounds.quantile(rate, 0), rounds.quantile(rate, 1),
                    median(rate) / median("rates rocksdb " + words[2].replace("-1ms", "") + " rate"),
                    median(trial + " cpu"), median(trial + " nodeCpu"), median(trial + " nodeCpuPerMib"),
                    median(trial + " checkpoint"), median(trial + " remoteReads"), median(trial + " diskReads"),
                    median(trial + " cache"), median(trial + " disk"), median(trial + " nodeMemory"));
        }
    }

    private void scale() throws IOException, InterruptedException {
        rounds.run(trials("scale", BACKENDS, List.of("100", "1000")));
        heading("Ten times the state, in ms", "what", "backend", "100 MiB", "1000 MiB", "ratio");
        for (String what : List.of("checkpoint", "recovery", "rescale", "back", "rate")) {
            for (String backend : BACKENDS) {
                double small = median("scale " + backend + " 100 " + what);
                double large = median("scale " + backend + " 1000 " + what);
                row(Map.of("back", "throughput is back", "rate", "records/s before").getOrDefault(what, what), backend, small, large, large / small);
            }
        }
    }

    private void lifecycle(List<String> variants) throws IOException, InterruptedException {
        rounds.run(trials("lifecycle", List.of("keelstate"), variants));
        heading("A job at full speed, in seconds; a node's peak memory in MiB", "state, MiB", "what", "median",
                "against the first size");
        for (String what : Lifecycle.FIGURES) {
            for (String variant : variants) {
                double figure = median("lifecycle keelstate " + variant + " " + what);
                row(variant, what, figure, figure / median("lifecycle keelstate " + variants.get(0) + " " + what));
            }
        }
    }

    private void queries(String kind, String title, List<String> queries) throws IOException, InterruptedException {
        rounds.run(trials(kind, backends, queries));
        heading(title + ", in events/s", "query", "backend", "median", "lowest", "highest", "against RocksDB",
                "result");
        for (String query : queries) {
            List<String> outcomes = backends.stream()
                    .flatMap(backend -> rounds.texts(kind + " " + backend + " " + query + " result").stream())
                    .distinct().toList();
            if (outcomes.size() > 1) {
                throw new IllegalStateException("The backends give different results for " + query + ": " + outcomes);
            }
            for (String backend : backends) {
                String rate = kind + " " + backend + " " + query + " rate";
                row(query, backend, median(rate), rounds.quantile(rate, 0), rounds.quantile(rate, 1),
                        median(rate) / median(kind + " rocksdb " + query + " rate"), String.join("", outcomes));
            }
        }
    }

    private void large() throws IOException, InterruptedException {
        List<String> trials = rounds.before != null ? List.of("large keelstate v2", "large " + Rounds.BEFORE + " v2")
                : List.of("large keelstate v2", "large forst v2", "large rocksdb v1", "large keelstate v1",
                        "large keelstate v2-one-node", "large forst v2-s3");
        rounds.run(trials);
        heading("640 MiB of state with 64 MiB of managed memory", "backend and API", "records/s", "against the first",
                "Flink's CPU per record, microseconds", "the nodes'", "cache, MiB", "heap, MiB");
        for (String trial : trials) {
            row(trial.substring("large ".length()), median(trial + " rate"), median(trial + " rate") / median(trials.get(0) + " rate"),
                    median(trial + " cpu"), median(trial + " nodeCpu"), median(trial + " cache"),
                    median(trial + " heap"));
        }
    }

    private void disk() throws IOException, InterruptedException {
        rounds.run(trials("disk", List.of("keelstate"), sizes));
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
        rounds.run(List.of(trial));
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
        rounds.run(List.of(trial));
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

    private double median(String key) {
        return rounds.quantile(key, 0.5);
    }

    private static void heading(String title, String... columns) {
        System.out.println("\n" + title + "\n\n| " + String.join(" | ", columns) + " |\n" + "|---".repeat(columns.length) + "|");
    }

    /** Prints nothing for a trial that has not run. */
    private static void row(Object... cells) {
        if (Arrays.stream(cells).anyMatch(cell -> cell instanceof Double d && Double.isFinite(d))) {
            System.out.println(Arrays.stream(cells).map(Bench::text).collect(Collectors.joining(" | ", "| ", " |")));
        }
    }

    private static String text(Object cell) {
        if (cell instanceof Double number) {
            return Double.isFinite(number) ? String.format(Locale.ROOT, number < 20 ? "%.2f" : "%,.0f", number) : "";
        }
        return cell.toString();
    }
}
