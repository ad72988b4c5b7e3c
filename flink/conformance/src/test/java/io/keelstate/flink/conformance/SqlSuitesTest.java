package io.keelstate.flink.conformance;

import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assumptions.abort;
import static org.junit.jupiter.api.DynamicContainer.dynamicContainer;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import io.keelstate.flink.conformance.Suites.Run;
import java.io.IOException;
import java.io.PrintWriter;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicNode;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.TestFactory;

/**
 * Flink's own SQL tests judge the backend. The property "suites" selects them: "sample", "all", a part such as "2/4",
 * or names with commas between them. Each run of a case gets a line in target/conformance.tsv.
 */
@Tag("slow")
class SqlSuitesTest {
    private enum Verdict { PASSED, FAILED, NO_KEYED_STATE, FAILS_ON_ROCKSDB_TOO, ASSERTS_AN_OPEN_ORDER }

    private final Map<Verdict, Integer> counts = new TreeMap<>();
    private final List<String> knownOnRocksDb = lines("/fail-on-rocksdb.txt");
    private final List<String> openOrder = lines("/open-order.txt");
    private boolean taskFailureHeard;

    SqlSuitesTest() throws IOException {}

    @TestFactory
    Stream<DynamicNode> flinksSuitesPass() throws IOException {
        String selection = System.getProperty("suites", "sample");
        PrintWriter report = new PrintWriter(Files.newBufferedWriter(Path.of("target/conformance.tsv")), true);
        Stream<DynamicNode> suites = select(selection).stream().map(name -> {
            List<Run> runs = Suites.onKeelstate(name);
            assertThat(runs).as("the cases of %s", name).isNotEmpty();
            if (selection.equals("sample")) {
                assertThat(runs).as("the runs of %s", name).allMatch(run -> !run.used().isEmpty());
            }
            return dynamicContainer(name, judge(runs, report));
        });
        return Stream.concat(suites, Stream.of(dynamicTest("Keelstate was loaded", () -> {
            Files.writeString(Path.of("target/conformance.txt"), counts + "\n");
            assertThat(counts).containsKey(Verdict.PASSED);
            if (selection.equals("sample")) {
                assertThat(taskFailureHeard).as("the failures that the suites plan are in Flink's log").isTrue();
            }
        }))).onClose(report::close);
    }

    private static List<String> select(String selection) throws IOException {
        if (selection.equals("sample")) {
            return lines("/sample.txt");
        } else if (selection.equals("all")) {
            return Suites.all();
        } else if (!selection.matches("\\d+/\\d+")) {
            return List.of(selection.split(","));
        }
        int part = Integer.parseInt(selection.split("/")[0]);
        int parts = Integer.parseInt(selection.split("/")[1]);
        assertThat(part).as("the part of %s", selection).isBetween(1, parts);
        List<String> all = Suites.all();
        return IntStream.range(0, all.size()).filter(i -> i % parts == part - 1).mapToObj(all::get).toList();
    }

    private static List<String> lines(String resource) throws IOException {
        try (var in = SqlSuitesTest.class.getResourceAsStream(resource)) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8).lines()
                    .filter(line -> !line.isBlank() && !line.startsWith("#")).toList();
        }
    }

    private List<DynamicNode> judge(List<Run> runs, PrintWriter report) {
        Set<String> failOnRocksDb = Suites.again(Backend.ROCKSDB,
                        runs.stream().filter(run -> run.failure() != null && !run.method().isEmpty()).toList())
                .stream().filter(run -> run.failure() != null).map(Run::id).collect(Collectors.toSet());
        return runs.stream().<DynamicNode>map(run -> {
            Verdict verdict = verdictOf(run, failOnRocksDb);
            counts.merge(verdict, 1, Integer::sum);
            taskFailureHeard |= !run.taskFailures().isEmpty();
            report.println(String.join("\t", verdict.name(), run.method(), run.parameters(), run.used().toString(),
                    failOnRocksDb.contains(run.id()) ? "also on RocksDB" : "", run.taskFailures().toString(),
                    run.failure() == null ? "" : causes(run.failure())));
            return dynamicTest(run.method() + " " + run.parameters() + " " + run.used(), () -> {
                if (verdict == Verdict.FAILED) {
                    throw new AssertionError(run.method() + " " + run.parameters() + " " + run.used(), run.failure());
                } else if (run.failure() != null) {
                    abort(verdict.name());
                }
            });
        }).toList();
    }

    private static String causes(Throwable failure) {
        return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).map(Throwable::toString)
                .collect(Collectors.joining("; ")).replaceAll("\\s+", " ");
    }

    /** A failure counts unless it is listed, so that a broken class path cannot excuse all cases. */
    private Verdict verdictOf(Run run, Set<String> failOnRocksDb) {
        if (run.failure() == null) {
            return run.used().isEmpty() ? Verdict.NO_KEYED_STATE : Verdict.PASSED;
        } else if (failOnRocksDb.contains(run.id())) {
            return knownOnRocksDb.contains(run.method()) ? Verdict.FAILS_ON_ROCKSDB_TOO : Verdict.FAILED;
        }
        return openOrder.contains(run.method()) && run.failure() instanceof AssertionError
                ? Verdict.ASSERTS_AN_OPEN_ORDER : Verdict.FAILED;
    }
}
