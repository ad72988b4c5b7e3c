package main

import (
	"context"
	"strings"
)

// slowStage runs what make test leaves out of the stages unit, crash and compat.
const slowStage = "slow"

// toolPackages are the tools that test and measure the product.
var toolPackages = []string{"tests/ci", "jepsen", "cmd/keelstate-jepsen", "bench", "internal/failpoint"}

// homesOfSlowTests are the packages of slowTests.
var homesOfSlowTests = []string{"./tests/crashtest", "./tests/compat"}

var slowTests = []string{
	// These need a browser or Prometheus.
	"TestKillAndSplitInTheConsole", "TestKillWithManyShardsInTheConsole", "TestKillWatchedByPrometheus", "TestAlertsPassPromtool",
	// These build apidiff.
	"TestCompatGoAPI", "TestCompatGoAPIAllowsOnlyInternalMoves",
	// These need a second build of the node, with failpoints.
	"TestCrashAtEveryFailpoint", "TestCrashOfAllNodesBetweenFreezeAndAbsorb", "TestKillInASplitOrMergeThenExport",
	// These take long, and make test has shorter tests of the same features.
	"TestCrashFlightsAfterGrowingAndLosingTwoDisks", "TestCrashLostDirectories",
	"TestKillOfALeaderBehindOneForwardedPort", "TestCrashManualWorksAsTyped", "TestTurnTLSOn",
	"TestKillThenExportEqualsTheClustersExport", "TestCompatExportOfADamagedSourceIsRightOrFails",
	"TestCompatCheckpoints", "TestCompatOutput",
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
	t := r.goTest(ctx, slowStage, homesOfSlowTests, "-count=1", "-parallel", "3", "-run", exactly(slowTests))
	t.add(r.goTest(ctx, slowStage, []string{"./tests/packaging"}, "-tags", "packages", "-count=1", "-run", "^TestPythonWheel$"))
	t.add(r.goTest(ctx, slowStage, pkgs, "-skip", ownStageTests, "-p", packagesAtOnce))
	// Some of the runner's own tests are named after the stages, which leave them alone.
	t.add(r.goTest(ctx, slowStage, []string{"./tests/ci/runtests"}, "-run", ownStageTests))
	return t
}
