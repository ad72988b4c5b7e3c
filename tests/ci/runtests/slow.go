package main

import (
	"context"
	"strings"
)

// slowStage runs what make test leaves out of the stages unit and crash.
const slowStage = "slow"

// toolPackages test the test tools, by running compilers and linters.
var toolPackages = []string{"tests/ci", "jepsen/mutants"}

// slowTests are in tests/crashtest.
var slowTests = []string{
	// These need a browser or Prometheus.
	"TestKillAndSplitInTheConsole", "TestKillWithManyShardsInTheConsole", "TestKillWatchedByPrometheus", "TestAlertsPassPromtool",
	// These need a second build of the node, with failpoints.
	"TestCrashAtEveryFailpoint", "TestCrashOfAllNodesBetweenFreezeAndAbsorb", "TestKillInASplitOrMergeThenExport",
	// These take long, and make test has shorter tests of the same features.
	"TestCrashFlightsAfterGrowingAndLosingTwoDisks", "TestCrashLostDirectories",
	"TestKillOfALeaderBehindOneForwardedPort",
}

// repeatingTests are in client/keeltest/cluster, and have a long subtest for each engine or seed. The stage unit runs
// all of those. With the race detector, make test-slow runs only that of RocksDB or of the first seed.
var repeatingTests = []string{
	"TestJobsFollowTheCluster", "TestACopyFromAFeedEqualsTheState", "TestEveryRecordAppliesOnceAcrossSplitsAndMerges",
	"TestBranchedStateFollowsTheCluster", "TestRangesAndTheirFeedMatchAModel", "TestRescaleUnderLoad",
	"TestB38EmptyNullSeparatorsAfterRollbackAndRestore",
}

func exactly(tests []string) string { return "^(" + strings.Join(tests, "|") + ")$" }

// leftOut matches the tests that this run leaves to the stage slow.
func (r *runner) leftOut() string {
	if r.opts.plain() {
		return exactly(slowTests)
	}
	return exactly(nil)
}

func runSlow(ctx context.Context, r *runner) tally {
	pkgs, err := r.packages(ctx, func(p string) bool { return underAny(p, toolPackages) })
	if err != nil {
		return failure(slowStage, "go list", err.Error())
	}
	t := r.goTest(ctx, slowStage, []string{"./tests/crashtest"}, "-count=1", "-parallel", "3", "-run", exactly(slowTests))
	t.add(r.goTest(ctx, slowStage, []string{"./tests/packaging"}, "-tags", "packages", "-count=1", "-run", "^TestPythonWheel$"))
	t.add(r.goTest(ctx, slowStage, pkgs))
	return t
}
