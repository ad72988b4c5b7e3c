// Package compat checks that what worked with the baseline, commit 2684d80, still
// works. Its testdata was recorded from that commit by `build/baseline.sh record`.
//
// The tests here cover the Go API and the protos. The tests that need processes
// are the TestCompat functions of internal/harness/crashtest.
package compat

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Recording tells tests to write the baseline's testdata instead of comparing.
var Recording = flag.Bool("compat.record", false, "record the baseline; only for build/baseline.sh")

// Path locates a recorded file for a test in a package directly under internal.
func Path(name string) string { return filepath.Join("..", "compat", "testdata", name) }

// Check fails the test for each line of the recorded file that is not among the
// facts. Additional facts are compatible.
func Check(t testing.TB, name string, facts []string) {
	t.Helper()
	facts = slices.Compact(slices.Sorted(slices.Values(facts)))
	if *Recording {
		if err := os.WriteFile(Path(name), []byte(strings.Join(facts, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	recorded, err := os.ReadFile(Path(name))
	if err != nil {
		t.Fatal(err)
	}
	for fact := range strings.SplitSeq(strings.TrimSuffix(string(recorded), "\n"), "\n") {
		if _, holds := slices.BinarySearch(facts, fact); !holds {
			t.Errorf("removed or changed since the baseline (%s): %s", name, fact)
		}
	}
}
