package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestWarningOfTheCxxCompilerFailsTheCheckAndNotTheBuild(t *testing.T) {
	for body, warns := range map[string]bool{"return 0;": false, "int unused; return 0;": true} {
		r, _ := newRunner(writeModule(t, map[string]string{
			"engine/rocks/a.go": "package rocks\n\n// #cgo CXXFLAGS: -Wall\nimport \"C\"\n",
			"engine/rocks/a.cc": "int f() { " + body + " }\n",
		}), options{})
		if total := r.check(t.Context(), "checks", "C++", cxxCommand...); (len(total.Failed) > 0) != warns {
			t.Errorf("%s: failed: %+v", body, total.Failed)
		}
		if total := r.check(t.Context(), "checks", "build", "go", "build", "./..."); len(total.Failed) > 0 {
			t.Errorf("%s: %+v", body, total.Failed)
		}
	}
}

func TestShellCheckFindsNewScriptsAndLeavesOldOnes(t *testing.T) {
	script, err := filepath.Abs("../../../build/shellcheck.sh")
	noError(t, err)
	const unquoted = "rm $1\n"
	dir := writeModule(t, map[string]string{
		"scripts/new.sh":     "#!/bin/sh\n" + unquoted,
		"scripts/sourced.sh": "# shellcheck shell=bash\n" + unquoted,
		"deploy/no suffix":   "#!/usr/bin/env bash\n" + unquoted,
		"scripts/up.sh":      "#!/bin/sh\n" + unquoted,
		"docs/page.md":       "An example:\n#!/bin/sh\n" + unquoted,
	})
	noError(t, exec.Command("git", "init", "--quiet", dir).Run())
	r, _ := newRunner(dir, options{})
	total := r.check(t.Context(), "checks", "shellcheck", script)
	if len(total.Failed) != 1 {
		t.Fatalf("failed: %+v", total.Failed)
	}
	report := total.Failed[0].Detail
	for file, want := range map[string]bool{
		"new.sh": true, "sourced.sh": true, "no suffix": true, "up.sh": false, "page.md": false,
	} {
		if strings.Contains(report, file+":") != want {
			t.Errorf("%s is reported: %t\n%s", file, !want, report)
		}
	}
}
