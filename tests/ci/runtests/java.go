package main

import (
	"context"
	"fmt"
	"os"
	"slices"
)

// flinkTests matches the tests of the stage flink. They need the jars that the stage java-slow builds.
const flinkTests = "^TestFlink"

// olderFlinks are the releases that have a jar of their own, and for which only the backend is built.
var olderFlinks = []string{"1.20", "2.1"}

func onOlderFlink() bool { return slices.Contains(olderFlinks, os.Getenv("FLINK_RELEASE")) }

// maven returns a command on the reactor of all Java modules.
func maven(args ...string) []string {
	if onOlderFlink() {
		args = append([]string{"-pl", "backend", "-am"}, args...)
	}
	return append([]string{"mvn", "--batch-mode", "--no-transfer-progress", "-f", "flink/pom.xml"}, args...)
}

func prepareJava(context.Context, *runner) [][]string { return [][]string{maven("test-compile")} }

func runJava(ctx context.Context, r *runner) tally {
	return r.javaTest(ctx, "java", []string{"-DexcludedGroups=slow", "test"})
}

func runSlowJava(ctx context.Context, r *runner) tally {
	t := r.check(ctx, "java-slow", "checkstyle", maven("-Pconformance", "--fail-at-end", "checkstyle:check")...)
	t.add(r.check(ctx, "java-slow", "checkstyle of flink/kafka", "mvn", "--batch-mode", "-f", "flink/kafka/pom.xml",
		"checkstyle:check"))
	t.add(r.check(ctx, "java-slow", "errorprone", maven("-Perrorprone", "-pl", "backend", "-am", "compile")...))
	args := []string{"-Pconformance", "-Dgroups=slow", "package"}
	if r.opts.plain() {
		args = append(args, "-Dshort=true", "-Ddifferential.seeds=1") // one seed has every kind of cache
	}
	runs := [][]string{args}
	if !onOlderFlink() {
		for _, release := range olderFlinks { // make flink-releases runs all their tests
			runs = append(runs, []string{"-Denv.FLINK_RELEASE=" + release, "-pl", "backend", "-am",
				"-Dtest=JobSmokeTest,RemovedApisTest", "-Dsurefire.failIfNoSpecifiedTests=false", "package"})
		}
	}
	t.add(r.javaTest(ctx, "java-slow", runs...))
	return t
}

func runFlink(ctx context.Context, r *runner) tally {
	return r.goTest(ctx, "flink", []string{"./tests/crashtest", "./jepsen/runner"}, "-count=1", "-p", "1",
		"-run", flinkTests, fmt.Sprint("-short=", r.opts.plain()))
}

func runFlinkDemo(ctx context.Context, r *runner) tally {
	return r.check(ctx, "flink-demo", "scripts/flink-demo.sh", "./scripts/flink-demo.sh")
}

// javaTest builds the programs that the Java tests start, and runs Maven with each list of arguments.
func (r *runner) javaTest(ctx context.Context, stage string, runs ...[]string) tally {
	binaries, err := os.MkdirTemp("", "keelstate-java-binaries-")
	if err != nil {
		return failure(stage, "go build", err.Error())
	}
	defer func() { _ = os.RemoveAll(binaries) }()
	built := r.check(ctx, stage, "go build", "sh", "-c",
		`go build -ldflags=-w -o "$0/keelstate-node" ./cmd/node && go build -ldflags=-w -o "$0/keelctl" ./cmd/keelctl`, binaries)
	if built.Passed = 0; len(built.Failed) > 0 {
		return built
	}
	// A failed test must not keep the later modules from running theirs.
	command := slices.Concat([]string{"env", "KEELSTATE_BINARIES=" + binaries}, r.scratchEnv(stage),
		maven("-Dmaven.test.failure.ignore"))
	for _, args := range runs {
		built.add(r.surefire(ctx, stage, slices.Concat(command, args)...))
	}
	return built
}
