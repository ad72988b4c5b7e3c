// Package compat checks that what worked with earlier commits, the baselines, still
// works. Its testdata was recorded from them by `build/baseline.sh record COMMIT`.
//
// The tests here cover the Go API, the Python API and the protos. The tests that
// need processes or Java are the TestCompat and TestFlinkCompat functions of tests/crashtest.
package compat

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Baseline is a commit whose stored data this tree must open.
type Baseline struct {
	Commit         string
	ClusterVersion int
	// Released says that its interfaces are promised too.
	Released bool
	// FlinkState is the version of the state that its Flink backend writes, or 0 if it has no Java code.
	FlinkState int
}

var baselines = []Baseline{
	{Commit: "2684d80", ClusterVersion: 1, Released: true},
	{Commit: "31aad4a", ClusterVersion: 2},
	{Commit: "9804e1a", ClusterVersion: 3, Released: true},
	{Commit: "77413c2", ClusterVersion: 4, Released: true, FlinkState: 1},
}

var record = flag.String("compat.record", "", "the commit whose files to record; only for build/baseline.sh")

// Recording tells tests to write a baseline's testdata instead of comparing.
func Recording() bool { return *record != "" }

// Each runs a subtest for each baseline, or for the one that is being recorded.
func Each(t *testing.T, test func(*testing.T, Baseline)) {
	each(t, func(Baseline) bool { return true }, test)
}

// EachReleased is Each for the released baselines.
func EachReleased(t *testing.T, test func(*testing.T, Baseline)) {
	each(t, func(b Baseline) bool { return b.Released }, test)
}

// EachWithJava is Each for the baselines that have a Java client and a Flink backend.
func EachWithJava(t *testing.T, test func(*testing.T, Baseline)) {
	each(t, func(b Baseline) bool { return b.FlinkState > 0 }, test)
}

func each(t *testing.T, wanted func(Baseline) bool, test func(*testing.T, Baseline)) {
	for _, b := range baselines {
		if wanted(b) && (!Recording() || *record == b.Commit) {
			t.Run(b.Commit, func(t *testing.T) { test(t, b) })
		}
	}
}

// Path locates a recorded file for a test in a package directly under tests.
func (b Baseline) Path(name string) string {
	return filepath.Join("..", "compat", "testdata", b.Commit, name)
}

// Check fails the test for each line of the recorded file that is not among the
// facts. Additional facts are compatible.
func (b Baseline) Check(t testing.TB, name string, facts []string) {
	t.Helper()
	facts = slices.Compact(slices.Sorted(slices.Values(facts)))
	if Recording() {
		if err := os.WriteFile(b.Path(name), []byte(strings.Join(facts, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	recorded, err := os.ReadFile(b.Path(name))
	if err != nil {
		t.Fatal(err)
	}
	for fact := range strings.SplitSeq(strings.TrimSuffix(string(recorded), "\n"), "\n") {
		if _, holds := slices.BinarySearch(facts, fact); !holds {
			t.Errorf("removed or changed since %s (%s): %s", b.Commit, name, fact)
		}
	}
}
