package main

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestPreparationRunsBesideEarlierStagesAndStopsBeforeItsOwn(t *testing.T) {
	dir := t.TempDir()
	noError(t, syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600))
	r, out := newRunner(dir, options{})
	shell := func(script string) stage {
		return stage{name: script, limit: 3 * time.Minute, run: func(ctx context.Context, r *runner) tally {
			return r.check(ctx, script, script, "sh", "-c", script)
		}}
	}
	last := shell(`! kill -0 "$(cat pid)"`)
	last.prepare = func(context.Context, *runner) [][]string {
		return [][]string{{"false"}, {"sh", "-c", "echo $$ >pipe; exec sleep 600"}}
	}
	r.runStages(t.Context(), []stage{shell(`cat pipe >pid && kill -0 "$(cat pid)"`), last})
	if !strings.HasSuffix(out.String(), "\n2 passed, 0 failed, 0 skipped\n") {
		t.Errorf("the report is\n%s", out)
	}
}

func TestFailureIsPrintedWhenItsStageEnds(t *testing.T) {
	r, out := newRunner(t.TempDir(), options{})
	r.runStage(t.Context(), stage{name: "unit", limit: time.Minute, run: func(context.Context, *runner) tally {
		return failure("unit", "p", "first line\nsecond line\n")
	}})
	if !strings.Contains(out.String(), "second line") {
		t.Errorf("the output is\n%s", out)
	}
}

func TestSlowestFirstKeepsEveryPackage(t *testing.T) {
	pkgs := []string{"m/a", "m/b", "m/c"}
	for dir, want := range map[string][]string{"b": {"m/b", "m/a", "m/c"}, "absent": pkgs} {
		if got := slowestFirst(pkgs, dir); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", dir, got, want)
		}
	}
}
