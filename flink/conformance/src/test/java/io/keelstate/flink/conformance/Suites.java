package io.keelstate.flink.conformance;

import static java.util.stream.Collectors.groupingBy;
import static java.util.stream.Collectors.toList;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.annotation.Nullable;
import org.apache.flink.util.ExceptionUtils;
import org.junit.platform.engine.DiscoverySelector;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.ClassNameFilter;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.ClassSource;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.EngineFilter;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Finds and runs the streaming suites in the test jar of Flink's planner. */
final class Suites {
    private static final String PACKAGE = "org.apache.flink.table.planner.runtime.stream";
    private static final String PLANNED = "Artificial Failure";
    private static final int ATTEMPTS = 3;

    /**
     * One run of a case.
     *
     * @param used empty if the case has no keyed state
     */
    record Run(String id, String method, String parameters, Set<Backend> used, @Nullable Throwable failure,
            List<String> taskFailures) {
        /**
         * The suites allow one restart and plan one failure, but two sources can each get to it first. That ends the
         * job. A job that finishes with a wrong result is never repeated.
         */
        boolean lostTheSourcesRace() {
            return failure != null && ExceptionUtils.findThrowableWithMessage(failure, PLANNED).isPresent()
                    && taskFailures.size() > 1
                    && taskFailures.stream().allMatch(("java.lang.Exception: " + PLANNED)::equals);
        }

        /** The same for cases that differ only in the backend that they ask for. */
        String twin() {
            return method + parameters.replaceAll("HEAP|ROCKSDB", "");
        }
    }

    private Suites() {}

    private static LauncherDiscoveryRequestBuilder request(List<? extends DiscoverySelector> selectors) {
        return LauncherDiscoveryRequestBuilder.request().selectors(selectors)
                .filters(EngineFilter.includeEngines("junit-jupiter")).enableImplicitConfigurationParameters(false)
                .configurationParameter("junit.jupiter.execution.timeout.default", "5 m");
    }

    /** Their names below the package, such as sql.JoinITCase. */
    static List<String> all() {
        TestPlan plan = LauncherFactory.create().discover(request(List.of(DiscoverySelectors.selectPackage(PACKAGE)))
                .filters(ClassNameFilter.includeClassNamePatterns(".*ITCase")).build());
        return plan.getRoots().stream().flatMap(engine -> plan.getChildren(engine).stream())
                .map(suite -> shortName(((ClassSource) suite.getSource().orElseThrow()).getClassName()))
                .sorted().toList();
    }

    private static String shortName(String className) {
        return className.substring(PACKAGE.length() + 1);
    }

    /**
     * Runs each case that has keyed state with both sizes of cache. Most cases come as twins, for the heap and for
     * RocksDB, and one run of each covers both sizes.
     *
     * @param name a suite, or one of its methods after a #
     */
    static List<Run> onKeelstate(String name) {
        Substitute.use(Backend.CACHE_4_KB, Backend.CACHE_16_MB);
        List<Run> runs = run(List.of(name.contains("#") ? DiscoverySelectors.selectMethod(PACKAGE + "." + name)
                : DiscoverySelectors.selectClass(PACKAGE + "." + name)));
        Map<String, List<Run>> twins = runs.stream().collect(groupingBy(Run::twin, LinkedHashMap::new, toList()));
        for (Backend size : List.of(Backend.CACHE_4_KB, Backend.CACHE_16_MB)) {
            runs.addAll(again(size, twins.values().stream().filter(cases -> !coverBothSizes(cases))
                    .flatMap(List::stream).filter(run -> !run.used.isEmpty() && !run.used.equals(Set.of(size)))
                    .toList()));
        }
        return runs;
    }

    private static boolean coverBothSizes(List<Run> twins) {
        return twins.size() == 2 && Set.copyOf(twins.stream().map(Run::used).toList())
                .equals(Set.of(Set.of(Backend.CACHE_4_KB), Set.of(Backend.CACHE_16_MB)));
    }

    static List<Run> again(Backend backend, List<Run> earlier) {
        Substitute.use(backend, backend);
        return earlier.isEmpty() ? List.of()
                : run(earlier.stream().map(Run::id).distinct().map(DiscoverySelectors::selectUniqueId).toList());
    }

    private static List<Run> run(List<? extends DiscoverySelector> selectors) {
        List<Run> runs = runOnce(selectors);
        for (int attempt = 1; attempt < ATTEMPTS; attempt++) {
            runs.replaceAll(run -> run.lostTheSourcesRace()
                    ? runOnce(List.of(DiscoverySelectors.selectUniqueId(run.id))).get(0) : run);
        }
        return runs;
    }

    private static List<Run> runOnce(List<? extends DiscoverySelector> selectors) {
        List<Run> runs = new ArrayList<>();
        Substitute.takeUsed();
        TaskFailures.INSTANCE.take();
        LauncherFactory.create().execute(request(selectors).build(), new TestExecutionListener() {
            @Override
            public void executionFinished(TestIdentifier test, TestExecutionResult result) {
                Set<Backend> used = Substitute.takeUsed();
                List<String> taskFailures = TaskFailures.INSTANCE.take();
                boolean failed = result.getStatus() == TestExecutionResult.Status.FAILED;
                if (failed || test.isTest() && result.getStatus() == TestExecutionResult.Status.SUCCESSFUL) {
                    String method = test.getSource().orElse(null) instanceof MethodSource source
                            ? shortName(source.getClassName()) + "#" + source.getMethodName() : "";
                    runs.add(new Run(test.getUniqueId(), method, test.getDisplayName(), used,
                            result.getThrowable().orElse(null), taskFailures));
                }
            }
        });
        return runs;
    }
}
