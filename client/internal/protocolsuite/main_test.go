package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/keelstate/keelstate/tests/procs"
)

func TestEachRuleOfTheManualHasAScenario(t *testing.T) {
	page, err := os.ReadFile("../../../docs/writing-a-client.md")
	if err != nil {
		t.Fatal(err)
	}
	var stated, checked []string
	for _, match := range regexp.MustCompile(`\*\*([A-Z]\d)\.\*\*`).FindAllStringSubmatch(string(page), -1) {
		stated = append(stated, match[1])
	}
	for _, s := range scenarios() {
		checked = append(checked, strings.Fields(s.rules)...)
	}
	slices.Sort(stated)
	if slices.Sort(checked); !slices.Equal(stated, slices.Compact(checked)) {
		t.Errorf("the manual has the rules %v, and the scenarios check %v", stated, checked)
	}
}

func wantExit(t *testing.T, want int, text string, args ...string) {
	t.Helper()
	var out strings.Builder
	if got := run(args, &out); got != want || !strings.Contains(out.String(), text) {
		t.Errorf("%q exited with %d, want %d and %q:\n%s", args, got, want, text, &out)
	}
}

func TestGoClient(t *testing.T) {
	driver := filepath.Join(t.TempDir(), "godriver")
	if err := procs.Build(driver, "client/internal/protocolsuite/godriver"); err != nil {
		t.Fatal(err)
	}
	wantExit(t, 0, " passed, 0 failed, 0 skipped", "-parallel", "8", driver)
}

func TestMistakesAreNamed(t *testing.T) {
	const yesMan = "while read -r line; do echo ok; done"
	wantExit(t, 1, "0 passed, 1 failed, 1 skipped", "-run", "^S4:", "sh", "-c", yesMan)
	wantExit(t, 2, "the driver has exited", "-run", "Q4", "sh", "-c", "read -r line; echo ok")
	wantExit(t, 2, `it answers "hello" to features`, "sh", "-c", "echo hello")
	wantExit(t, 2, "no such file", filepath.Join(t.TempDir(), "missing"))
	wantExit(t, 2, "no scenario matches", "-run", "Z9", "sh")
	wantExit(t, 2, "give the command")
}
