package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestEveryStageOfALongRunSelectsTheLongSchedules(t *testing.T) {
	t.Setenv("KEELSTATE_LONG", "")
	const test = "package a\nimport (\"os\"; \"testing\")\nfunc %s(t *testing.T) { if os.Getenv(\"KEELSTATE_LONG\") == \"\" { t.Skip() } }\n"
	dir := writeModule(t, map[string]string{
		"a/plain_test.go":    fmt.Sprintf(test, "TestPlain"),
		"a/crash_test.go":    fmt.Sprintf(test, "TestCrashX"),
		"jepsen/a/a_test.go": fmt.Sprintf(test, "TestCrashY"),
	})
	for name, run := range map[string]func(context.Context, *runner) tally{"unit": runUnit, "crash": runCrash, "chaos": runChaos} {
		for long, passed := range map[bool]int{true: 1, false: 0} {
			r, _ := newRunner(dir, options{long: long})
			if total := run(t.Context(), r); total.Passed != passed || len(total.Skipped) != 1-passed {
				t.Errorf("%s, long %t: %d passed, %d skipped", name, long, total.Passed, len(total.Skipped))
			}
		}
	}
}

func TestUnitStageLeavesOutOnlyTheCompatStagesTests(t *testing.T) {
	r, _ := newRunner(writeModule(t, map[string]string{
		"a/a_test.go": "package a\nimport \"testing\"\nfunc TestCompatibleThings(t *testing.T) {}\nfunc TestCompatFlags(t *testing.T) { t.Error() }\n",
	}), options{})
	if total := runUnit(t.Context(), r); total.Passed != 1 || len(total.Failed) != 0 {
		t.Errorf("%d passed, failed: %s", total.Passed, names(total.Failed))
	}
}

// A package that moves would leave the race stage unnoticed.
func TestConcurrentPackagesExist(t *testing.T) {
	for _, pkg := range slices.Concat(concurrent, sampled, toolPackages) {
		if _, err := os.Stat(filepath.Join("../../..", pkg)); err != nil {
			t.Error(err)
		}
	}
}

func TestReportListsTheSlowestFirst(t *testing.T) {
	c := newCollector("unit")
	c.handle(event{Action: "run", Package: "p", Test: "TestB/parallel"})
	for test, seconds := range map[string]float64{"TestA": 1, "TestB": 9, "TestB/parallel": 2} {
		c.handle(event{Action: "pass", Package: "p", Test: test, Elapsed: seconds})
	}
	c.handle(event{Action: "pass", Package: "p", Elapsed: 3})
	r, out := newRunner("", options{})
	r.report(c.total, 0)
	want := "\nslowest packages and checks:\n    3.0 s  [unit] p\n\nslowest tests:\n    2.0 s  [unit] p.TestB/parallel\n    1.0 s  [unit] p.TestA\n\n"
	if !strings.HasPrefix(out.String(), want) {
		t.Errorf("the report is\n%s", out)
	}
}

// The stages run on this repository with a go command that records each "go test".
func TestEveryTestRunsInMakeTestOrMakeTestSlow(t *testing.T) {
	realGo, err := exec.LookPath("go")
	noError(t, err)
	bin := t.TempDir()
	noError(t, os.WriteFile(filepath.Join(bin, "go"), fmt.Appendf(nil,
		"#!/bin/sh\n[ $1 = test ] || exec %q \"$@\"\necho \"$*\" >>%q/calls\n", realGo, bin), 0o700))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	var r *runner
	for _, s := range stages() {
		if s.suite <= slow && !slices.Contains([]string{"build", "demo", "java", "java-slow", "checks", "race"}, s.name) { // none is needed for a test to count
			r, _ = newRunner("../../..", options{slow: s.suite == slow})
			s.run(t.Context(), r)
		}
	}
	calls, err := os.ReadFile(filepath.Join(bin, "calls"))
	noError(t, err)
	all, err := r.testNames(t.Context(), []string{"./..."}, "Test", "Fuzz", "Example")
	noError(t, err)
	ran := map[string]bool{}
	for call := range strings.Lines(string(calls)) {
		args := strings.Fields(call)
		pattern := func(flag, otherwise string) *regexp.Regexp {
			if i := slices.Index(args, flag); i >= 0 {
				otherwise = args[i+1]
			}
			return regexp.MustCompile(otherwise)
		}
		run, skip := pattern("-run", ""), pattern("-skip", "^$")
		for pkg, tests := range all {
			dir := "./" + strings.TrimPrefix(pkg, "github.com/keelstate/keelstate/")
			if slices.Contains(args, pkg) || slices.Contains(args, dir) || slices.Contains(args, dir+"/...") {
				for _, test := range tests {
					ran[pkg+test] = ran[pkg+test] || run.MatchString(test) && !skip.MatchString(test)
				}
			}
		}
	}
	for pkg, tests := range all {
		for _, test := range tests {
			if !ran[pkg+test] && test != "TestMain" && test != "TestRescaleChaos" { // which needs -long
				t.Errorf("no stage runs %s.%s", pkg, test)
			}
		}
	}
	for _, test := range slices.Concat(raceSample, bulkTests, slowTests) {
		if !slices.Contains(slices.Concat(slices.Collect(maps.Values(all))...), test) {
			t.Errorf("a stage names %s, which does not exist", test)
		}
	}
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestRaceStageOfMakeTestSlowKeepsTheConcurrentTestsOfASequentialPackage(t *testing.T) {
	r, _ := newRunner(writeModule(t, map[string]string{
		"broadcast/meta/a_test.go": "package a\nimport \"testing\"\nfunc TestConcurrentUse(t *testing.T) {}\nfunc TestOther(t *testing.T) { t.Error() }\n",
	}), options{slow: true})
	if total := runRace(t.Context(), r); total.Passed != 1 || len(total.Failed) != 0 {
		t.Errorf("%d passed, failed: %s", total.Passed, names(total.Failed))
	}
}
