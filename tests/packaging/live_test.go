//go:build packages && live

package packaging

import (
	"strings"
	"testing"
	"time"
)

// patience limits each wait and each command of the live tests, except for builds.
const patience = 10 * time.Minute

// step runs a subtest and ends the test if it fails, because each step builds on those before it.
func step(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	if !t.Run(name, f) {
		t.FailNow()
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !holds(); time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			t.Fatalf("waited %v until %s", patience, what)
		}
	}
}

func equal(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Fatalf("%s is %q, want %q", what, got, want)
	}
}

// line runs a program and returns its output without the final newline.
func line(t *testing.T, program string, args ...string) string {
	t.Helper()
	return strings.TrimSpace(run(t, program, args...))
}

// debianTree returns the directory of a cached Debian system, which the caller must not change.
func debianTree(t *testing.T, name string) string {
	t.Helper()
	return line(t, "../../build/debian-tree.sh", name)
}
